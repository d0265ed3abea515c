//! The commands on geospatial indexes.

use super::prelude::*;
use crate::command::geo;
use crate::command::parse::elements::parse_key_elements;
use crate::command::sorted_sets::add;

#[rustfmt::skip]
pub(super) const ROWS: &[Spec] = &[
    Spec { name: "geoadd", arity: -5, group: Group::Geo, flags: &[Write, DenyOom], keys: ONE_KEY, since: "3.2.0", access: &[UPDATE], semantics: 3,
        complexity: "O(log N) per member, for a sorted set of N members", handler: call!(geo::parse_geoadd, add::zadd), event: Some(('z', "zadd")),
        arguments: "key [NX | XX] [CH] longitude latitude member [longitude latitude member ...]", summary: "Add locations to a sorted set, encoding their coordinates as scores. Returns the number of new members.", ..ROW },
    Spec { name: "geodist", arity: -4, group: Group::Geo, flags: &[ReadOnly], keys: ONE_KEY, since: "3.2.0", semantics: 3,
        complexity: "O(1)", handler: call!(geo::parse_geodist, geo::geodist),
        arguments: "key member1 member2 [M | KM | FT | MI]", summary: "Return the distance between two members, in meters unless another unit is given.", ..ROW },
    Spec { name: "geohash", arity: -2, group: Group::Geo, flags: &[ReadOnly], keys: ONE_KEY, since: "3.2.0", semantics: 3,
        complexity: "O(1) per member", handler: call!(parse_key_elements, geo::geohash),
        arguments: "key [member ...]", summary: "Return the geohash string of each given member.", ..ROW },
    Spec { name: "geopos", arity: -2, group: Group::Geo, flags: &[ReadOnly], keys: ONE_KEY, since: "3.2.0", semantics: 3,
        complexity: "O(1) per member", handler: call!(parse_key_elements, geo::geopos),
        arguments: "key [member ...]", summary: "Return the coordinates (longitude, latitude) of each given member.", ..ROW },
    Spec { name: "georadius", arity: -6, group: Group::Geo, flags: &[Write, DenyOom], keys: ONE_KEY, movable: Some(MovableKeys::GeoStore(6)), since: "3.2.0", access: &[READ, OVERWRITE], semantics: 3,
        complexity: "O(log N + M log M) for N members, M of them in or near the search area", handler: call!(geo::parse_search, geo::search), event: Some(('z', "georadiusstore")),
        arguments: "key longitude latitude radius <M | KM | FT | MI> [ASC | DESC] [COUNT count [ANY]] [WITHCOORD] [WITHDIST] [WITHHASH] [STORE key | STOREDIST key]", summary: "Return or store the members within a radius of the given coordinates.", large_values: LargeValueMode::Builds, ..ROW },
    Spec { name: "georadius_ro", arity: -6, group: Group::Geo, flags: &[ReadOnly], keys: ONE_KEY, since: "3.2.10", semantics: 3,
        complexity: "O(log N + M log M) for N members, M of them in or near the search area", handler: call!(geo::parse_search, geo::search),
        arguments: "key longitude latitude radius <M | KM | FT | MI> [ASC | DESC] [COUNT count [ANY]] [WITHCOORD] [WITHDIST] [WITHHASH]", summary: "Same as GEORADIUS, without the STORE and STOREDIST options.", ..ROW },
    Spec { name: "georadiusbymember", arity: -5, group: Group::Geo, flags: &[Write, DenyOom], keys: ONE_KEY, movable: Some(MovableKeys::GeoStore(5)), since: "3.2.0", access: &[READ, OVERWRITE], semantics: 3,
        complexity: "O(log N + M log M) for N members, M of them in or near the search area", handler: call!(geo::parse_search, geo::search), event: Some(('z', "georadiusstore")),
        arguments: "key member radius <M | KM | FT | MI> [ASC | DESC] [COUNT count [ANY]] [WITHCOORD] [WITHDIST] [WITHHASH] [STORE key | STOREDIST key]", summary: "Return or store the members within a radius of an existing member.", large_values: LargeValueMode::Builds, ..ROW },
    Spec { name: "georadiusbymember_ro", arity: -5, group: Group::Geo, flags: &[ReadOnly], keys: ONE_KEY, since: "3.2.10", semantics: 3,
        complexity: "O(log N + M log M) for N members, M of them in or near the search area", handler: call!(geo::parse_search, geo::search),
        arguments: "key member radius <M | KM | FT | MI> [ASC | DESC] [COUNT count [ANY]] [WITHCOORD] [WITHDIST] [WITHHASH]", summary: "Same as GEORADIUSBYMEMBER, without the STORE and STOREDIST options.", ..ROW },
    Spec { name: "geosearch", arity: -7, group: Group::Geo, flags: &[ReadOnly], keys: ONE_KEY, since: "6.2.0", semantics: 3,
        complexity: "O(log N + M log M) for N members, M of them in or near the search area", handler: call!(geo::parse_search, geo::search),
        arguments: "key <FROMMEMBER member | FROMLONLAT longitude latitude> <BYRADIUS radius | BYBOX width height> <M | KM | FT | MI> [ASC | DESC] [COUNT count [ANY]] [WITHCOORD] [WITHDIST] [WITHHASH]", summary: "Return the members within a circle or rectangle centered on a member or on the given coordinates.", ..ROW },
    Spec { name: "geosearchstore", arity: -8, group: Group::Geo, flags: &[Write, DenyOom], keys: TWO_KEYS, since: "6.2.0", access: &[OVERWRITE, READ], semantics: 3,
        complexity: "O(log N + M log M) for N members, M of them in or near the search area", handler: call!(geo::parse_search, geo::search), event: Some(('z', "geosearchstore")),
        arguments: "destination source <FROMMEMBER member | FROMLONLAT longitude latitude> <BYRADIUS radius | BYBOX width height> <M | KM | FT | MI> [ASC | DESC] [COUNT count [ANY]] [STOREDIST]", summary: "Store the result of GEOSEARCH at destination, scored by location or, with STOREDIST, by distance. Returns the number of members stored.", large_values: LargeValueMode::Builds, ..ROW },
];
