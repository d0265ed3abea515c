//! The limits of RING BACKUP, and its errors.

use std::sync::Arc;
use std::time::Duration;

use trilith_cluster::ring::Quorum;
use trilith_cluster::ring::driver::{Driver, DriverOptions, NoPeers, StartMode};

use super::super::testing::error;
use super::*;
use crate::server::member::backups::{Backups, MAX_OPEN_BACKUPS};
use crate::server::tests::{query, start};
use crate::{FileStorage, NativeRuntime};

#[tokio::test]
async fn an_idle_backup_expires_and_releases_its_permit() {
    let root = tempfile::tempdir().unwrap();
    let storage = FileStorage::new(root.path().join("data"));
    let quorum = Quorum::new(3, 2, 2).unwrap();
    let options = DriverOptions::new("127.0.0.1:6379", StartMode::Bootstrap { quorum });
    let driver = Driver::open(storage, NativeRuntime::new(), Arc::new(NoPeers), options);
    let driver = driver.await.unwrap();
    driver.catch_up().await;
    let backups = Backups::with_idle_timeout(Duration::from_millis(10));
    let mut sessions = Vec::new();
    for range in 0..MAX_OPEN_BACKUPS as u32 {
        let permit = backups.try_acquire().unwrap();
        let backup = driver.backup(range).await.unwrap();
        sessions.push(ClusterSession {
            backup: Some(backups.open(permit, range, backup)),
            ..ClusterSession::default()
        });
    }
    let rejection = backups.try_acquire().unwrap_err().to_string();
    assert!(rejection.contains("maximum of 16 backups"), "{rejection}");
    sessions[0].expire_backup().await;
    assert!(sessions[0].backup.is_none());
    assert!(backups.try_acquire().is_ok());
    driver.close().await.unwrap();
}

#[tokio::test]
async fn invalid_requests_are_rejected_with_a_remedy() {
    let server = start(&[]).await;
    let client = &mut server.connect().await;
    let not_open = error(query(client, "RING BACKUP NEXT").await);
    assert!(not_open.contains("RING BACKUP OPEN range"), "{not_open}");
    let unpinned = error(query(client, "RING BACKUP OPEN 1 PINNED").await);
    assert!(unpinned.contains("RING BACKUP PIN"), "{unpinned}");
    assert_eq!(query(client, "RING BACKUP PIN").await, Reply::Int(1));
    let invalid = error(query(client, "RING BACKUP OPEN 256").await);
    assert!(invalid.contains("invalid range"), "{invalid}");
    for line in ["RING BACKUP OPEN", "RING BACKUP NEXT 1", "RING BACKUP all"] {
        assert_eq!(query(client, line).await, Reply::SYNTAX, "{line}");
    }
    assert_eq!(query(client, "RING BACKUP CLOSE").await, Reply::OK);
}
