//! The commands on geospatial indexes.

use super::prelude::*;
use crate::command::elements::read_many;
use crate::command::geo;
use crate::command::sorted_sets::add;

#[rustfmt::skip]
pub(super) const ROWS: &[Spec] = &[
    Spec { name: "geoadd", arity: -5, group: Group::Geo, flags: &[Write, DenyOom], keys: ONE_KEY, since: "3.2.0", uses: &[CHANGED_UNSEEN], semantics: 3,
        complexity: "O(log N) for each member given", handler: call!(geo::read_geoadd, add::zadd), event: Some(('z', "zadd")),
        arguments: "key [NX | XX] [CH] longitude latitude member [longitude latitude member ...]", summary: "Adds members to a sorted set, with their positions as scores. Answers how many are new.", ..ROW },
    Spec { name: "geodist", arity: -4, group: Group::Geo, flags: &[ReadOnly], keys: ONE_KEY, since: "3.2.0", semantics: 3,
        complexity: "O(1)", handler: call!(geo::read_geodist, geo::geodist),
        arguments: "key member1 member2 [M | KM | FT | MI]", summary: "Answers the distance between two members.", ..ROW },
    Spec { name: "geohash", arity: -2, group: Group::Geo, flags: &[ReadOnly], keys: ONE_KEY, since: "3.2.0", semantics: 3,
        complexity: "O(1) for each member given", handler: call!(read_many, geo::geohash),
        arguments: "key [member ...]", summary: "Answers the positions of members as geohash strings.", ..ROW },
    Spec { name: "geopos", arity: -2, group: Group::Geo, flags: &[ReadOnly], keys: ONE_KEY, since: "3.2.0", semantics: 3,
        complexity: "O(1) for each member given", handler: call!(read_many, geo::geopos),
        arguments: "key [member ...]", summary: "Answers the longitudes and latitudes of members.", ..ROW },
    Spec { name: "georadius", arity: -6, group: Group::Geo, flags: &[Write, DenyOom], keys: ONE_KEY, movable: Some(Movable::GeoStore(6)), since: "3.2.0", uses: &[READ, OVERWRITTEN], semantics: 3,
        complexity: "O(log N + M log M), M the number of members in and around the area", handler: call!(geo::read_search, geo::search), event: Some(('z', "georadiusstore")),
        arguments: "key longitude latitude radius <M | KM | FT | MI> [ASC | DESC] [COUNT count [ANY]] [WITHCOORD] [WITHDIST] [WITHHASH] [STORE key | STOREDIST key]", summary: "Answers or stores the members within a distance of a position.", ..ROW },
    Spec { name: "georadius_ro", arity: -6, group: Group::Geo, flags: &[ReadOnly], keys: ONE_KEY, since: "3.2.10", semantics: 3,
        complexity: "O(log N + M log M), M the number of members in and around the area", handler: call!(geo::read_search, geo::search),
        arguments: "key longitude latitude radius <M | KM | FT | MI> [ASC | DESC] [COUNT count [ANY]] [WITHCOORD] [WITHDIST] [WITHHASH]", summary: "As GEORADIUS, but cannot store.", ..ROW },
    Spec { name: "georadiusbymember", arity: -5, group: Group::Geo, flags: &[Write, DenyOom], keys: ONE_KEY, movable: Some(Movable::GeoStore(5)), since: "3.2.0", uses: &[READ, OVERWRITTEN], semantics: 3,
        complexity: "O(log N + M log M), M the number of members in and around the area", handler: call!(geo::read_search, geo::search), event: Some(('z', "georadiusstore")),
        arguments: "key member radius <M | KM | FT | MI> [ASC | DESC] [COUNT count [ANY]] [WITHCOORD] [WITHDIST] [WITHHASH] [STORE key | STOREDIST key]", summary: "Answers or stores the members within a distance of a member.", ..ROW },
    Spec { name: "georadiusbymember_ro", arity: -5, group: Group::Geo, flags: &[ReadOnly], keys: ONE_KEY, since: "3.2.10", semantics: 3,
        complexity: "O(log N + M log M), M the number of members in and around the area", handler: call!(geo::read_search, geo::search),
        arguments: "key member radius <M | KM | FT | MI> [ASC | DESC] [COUNT count [ANY]] [WITHCOORD] [WITHDIST] [WITHHASH]", summary: "As GEORADIUSBYMEMBER, but cannot store.", ..ROW },
    Spec { name: "geosearch", arity: -7, group: Group::Geo, flags: &[ReadOnly], keys: ONE_KEY, since: "6.2.0", semantics: 3,
        complexity: "O(log N + M log M), M the number of members in and around the area", handler: call!(geo::read_search, geo::search),
        arguments: "key <FROMMEMBER member | FROMLONLAT longitude latitude> <BYRADIUS radius | BYBOX width height> <M | KM | FT | MI> [ASC | DESC] [COUNT count [ANY]] [WITHCOORD] [WITHDIST] [WITHHASH]", summary: "Answers the members inside a circle or a box.", ..ROW },
    Spec { name: "geosearchstore", arity: -8, group: Group::Geo, flags: &[Write, DenyOom], keys: TWO_KEYS, since: "6.2.0", uses: &[OVERWRITTEN, READ], semantics: 3,
        complexity: "O(log N + M log M), M the number of members in and around the area", handler: call!(geo::read_search, geo::search), event: Some(('z', "geosearchstore")),
        arguments: "destination source <FROMMEMBER member | FROMLONLAT longitude latitude> <BYRADIUS radius | BYBOX width height> <M | KM | FT | MI> [ASC | DESC] [COUNT count [ANY]] [STOREDIST]", summary: "Stores the result of GEOSEARCH, with positions or distances as scores. Answers its size.", ..ROW },
];
