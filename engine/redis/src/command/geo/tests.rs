//! Tests of the GEO commands. The expected replies and events are from Redis 7.0.

use crate::command::testing::assert_replies_and_events;

#[test]
fn positions_are_stored_as_scores() {
    assert_replies_and_events(&[
        "GEOADD g 13.405 52.52 berlin 2.3522 48.8566 paris 16.3738 48.2082 vienna => :3 | z zadd g",
        "ZSCORE g paris => $3663832779122514",
        "GEOPOS g paris none => [[$2.35219806432724 $48.8565995303493] $-1]",
        "GEOHASH g paris none => [$u09tvw0f640 $-1]",
        "GEODIST g paris vienna mi => $642.3652",
        "GEODIST g paris none => $-1",
        "GEOADD g XX CH 2 48 paris 0 0 none => :1 | z zadd g",
        "GEOADD g 0 86 pole => -ERR invalid longitude,latitude pair 0.000000,86.000000",
        "GEOADD g NX XX 0 0 a => -ERR syntax error",
        "GEOADD g 180 85.05112878 corner => :1 | z zadd g",
        "GEOPOS g corner => [[$180 $85.05112878]]",
    ]);
}

#[test]
fn circles_and_boxes_are_searched() {
    assert_replies_and_events(&[
        "GEOADD g 13.405 52.52 berlin 2.3522 48.8566 paris 16.3738 48.2082 vienna => :3 | z zadd g",
        "GEORADIUS g 10 50 500 km DESC WITHDIST => [[$berlin $366.9756]]",
        "GEORADIUSBYMEMBER g paris 900 km COUNT 1 WITHHASH => [[$paris :3663832779122514]]",
        "GEOSEARCH g FROMMEMBER vienna BYBOX 2200 200 km ASC => [$vienna $paris]",
        "GEORADIUS g 0 0 inf m => [$paris $vienna $berlin]",
        "GEORADIUS g 0 0 inf m COUNT 2 ANY => [$paris $vienna]",
        "GEOSEARCH g FROMMEMBER none BYRADIUS x m => -ERR could not decode requested zset member",
        "GEORADIUSBYMEMBER none a x y => []",
        "GEORADIUS_RO g 0 0 1 m STORE d => -ERR syntax error",
        "GEOSEARCHSTORE d g FROMLONLAT 10 50 BYRADIUS 400 km STOREDIST => :1 | z geosearchstore d",
        "ZSCORE d berlin => $366.97563732455507",
        "GEORADIUS g 0 0 1 m STORE d => :0 | g del d",
    ]);
}

#[test]
fn a_search_crosses_the_date_line() {
    assert_replies_and_events(&[
        "GEOADD g 179.9 10 west -179.9 10 east => :2 | z zadd g",
        "GEORADIUS g 179.95 10 30 km ASC WITHDIST => [[$west $5.4769] [$east $16.4306]]",
    ]);
}
