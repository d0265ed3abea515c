//! The limits of RING BACKUP, and its errors.

use std::sync::Arc;
use std::time::Duration;

use trilith::ring::Quorum;
use trilith::ring::driver::{Driver, DriverOptions, NoPeers, StartMode};

use super::super::testing::error;
use super::*;
use crate::server::backups::{Backups, OPEN_MOST};
use crate::server::tests::{ask, start};
use crate::{FileStorage, NativeRuntime};

#[tokio::test]
async fn what_nobody_goes_on_with_ends_and_makes_room_for_others() {
    let root = tempfile::tempdir().unwrap();
    let storage = FileStorage::new(root.path().join("data"));
    let quorum = Quorum::new(3, 2, 2).unwrap();
    let options = DriverOptions::new("127.0.0.1:6379", StartMode::Bootstrap { quorum });
    let driver = Driver::open(storage, NativeRuntime::new(), Arc::new(NoPeers), options);
    let driver = driver.await.unwrap();
    driver.catch_up().await;
    let backups = Backups::with_idle_timeout(Duration::from_millis(10));
    let mut stances = Vec::new();
    for range in 0..OPEN_MOST as u32 {
        let permit = backups.permit().unwrap();
        let backup = driver.backup(range).await.unwrap();
        stances.push(ClusterSession {
            backup: Some(backups.open(permit, range, backup)),
            ..ClusterSession::default()
        });
    }
    let refused = backups.permit().unwrap_err();
    assert!(
        refused.to_string().contains("maximum of 16 backups"),
        "{refused}"
    );
    stances[0].lapse().await;
    assert!(stances[0].backup.is_none());
    assert!(backups.permit().is_ok());
    driver.close().await.unwrap();
}

#[tokio::test]
async fn what_is_asked_wrongly_is_refused_with_what_to_do() {
    let server = start(&[]).await;
    let client = &mut server.connect().await;
    let next = error(ask(client, "RING BACKUP NEXT").await);
    assert!(next.contains("RING BACKUP OPEN range"), "{next}");
    let unpinned = error(ask(client, "RING BACKUP OPEN 1 PINNED").await);
    assert!(unpinned.contains("RING BACKUP PIN"), "{unpinned}");
    assert_eq!(ask(client, "RING BACKUP PIN").await, Reply::Int(1));
    let wrong = error(ask(client, "RING BACKUP OPEN 256").await);
    assert!(wrong.contains("invalid range"), "{wrong}");
    for line in ["RING BACKUP OPEN", "RING BACKUP NEXT 1", "RING BACKUP all"] {
        assert_eq!(ask(client, line).await, Reply::SYNTAX, "{line}");
    }
    assert_eq!(ask(client, "RING BACKUP CLOSE").await, Reply::OK);
}
