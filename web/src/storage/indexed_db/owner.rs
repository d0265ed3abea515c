//! Fencing: only the store that opened the database last can write to it, regardless of Web Locks.
//!
//! A store writes a random token to the database before it reads anything, and a write transaction checks that token
//! first. The check makes a small transaction a third slower, so during a burst of writes one check grants a lease: the
//! transactions that begin shortly after it skip the check. The lease is recorded in the database, and the next owner waits
//! until it expires. Transactions run in the order in which they began, so that owner then sees every write of the lease.
//!
//! The lease assumes that all tabs read the same wall clock, and that the browser queues a transaction within 100 ms of
//! its creation. A new owner could instead fence without a clock, by inserting the row that the old owner would write next.
//! But appends rewrite their last row, and the fencing row would have to stay for as long as a frozen tab may wake up.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use trilith_store::{Error, ErrorKind, Runtime as _};
use wasm_bindgen::prelude::*;

use super::connection::Connection;
use super::failure::{Failure, operation};
use super::transaction::{Mode, Transaction, result_of};
use crate::host::WebRuntime;

/// The key of the owner's token.
const OWNER_KEY: &str = "owner";
/// The key of the start of the last lease, in Unix milliseconds.
const LEASE_KEY: &str = "lease";
/// Transactions begin without a check for this long after the start of a lease.
const LEASE_DURATION: Duration = Duration::from_millis(100);
/// A successor reads nothing for this long after the start of a lease.
const LEASE_EXPIRY: Duration = Duration::from_millis(200);

/// The contents of a write transaction, which determine how it is fenced.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum WriteKind {
    /// Only deletions. No token or lease is written with them, as they must succeed when the quota is exhausted.
    Deletion,
    /// The manifest. It is always checked and ends the lease, so a store that was closed can be opened without waiting.
    Manifest,
    Data,
}

/// A reading of both clocks. A successor measures a lease's age by the wall clock, and waits out the rest by the monotonic
/// one. The owner must respect both: the wall clock can be set, and the monotonic clock stops during a suspend.
#[derive(Clone, Copy)]
struct Timestamp {
    monotonic: Duration,
    wall: Duration,
}

/// A store's ownership of its database: the fencing token and the lease.
pub(super) struct Owner {
    connection: Rc<Connection>,
    token: String,
    /// False while the quota leaves no space for the token, in which case the database has no token.
    is_token_stored: Cell<bool>,
    lease_start: Cell<Option<Timestamp>>,
    last_check: Cell<Option<Timestamp>>,
}

impl Owner {
    pub(super) fn new(connection: Rc<Connection>) -> Self {
        Self {
            connection,
            token: format!("{:016x}{:016x}", WebRuntime.seed(), WebRuntime.seed()),
            is_token_stored: Cell::new(false),
            lease_start: Cell::new(None),
            last_check: Cell::new(None),
        }
    }

    /// Takes the database over. Once this returns, the previous owner writes nothing more.
    pub(super) async fn claim(&self) -> Result<(), Failure> {
        let (previous, lease_start) = match self.replace_token(true).await {
            // Over quota: delete the previous owner's token instead of replacing it, so that a full store still opens.
            Err(Failure::Quota) => self.replace_token(false).await?,
            replaced => replaced?,
        };
        let identity = self.connection.identity().unwrap_or_default();
        let observer = &self.connection.observer;
        observer.on_claimed(identity, &self.token, previous);
        let age = lease_start.map(|start| self.now().wall.saturating_sub(start));
        if let Some(remaining) = age.and_then(|age| LEASE_EXPIRY.checked_sub(age)) {
            observer.sleep(remaining).await;
        }
        Ok(())
    }

    /// Returns the previous token and the start of the last lease.
    async fn replace_token(&self, has_space: bool) -> Result<(JsValue, Option<Duration>), Failure> {
        let transaction = self.connection.begin(Mode::Relaxed)?;
        let (previous, lease) = (transaction.get(OWNER_KEY)?, transaction.get(LEASE_KEY)?);
        if has_space {
            transaction.put(OWNER_KEY, &self.token.as_str().into())?;
        } else {
            transaction.delete(OWNER_KEY)?;
        }
        transaction.commit().await?;
        self.is_token_stored.set(has_space);
        let lease_start_ms = result_of(&lease)?.as_f64();
        let lease_start = lease_start_ms.map(|ms| Duration::from_millis(ms as u64));
        Ok((result_of(&previous)?, lease_start))
    }

    /// Commits the requests that `issue` makes, unless the database has another owner.
    pub(super) async fn write(
        &self,
        mode: Mode,
        kind: WriteKind,
        issue: &dyn Fn(&Transaction) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        let transaction = self.connection.begin(mode)?;
        // Read the clocks only after `begin` has fixed the transaction's position in the execution order.
        if kind == WriteKind::Manifest || !self.is_within(self.lease_start.get(), LEASE_DURATION) {
            return self.write_checked(transaction, kind, issue).await;
        }
        transaction.commit_with(issue).await?;
        if !self.is_within(self.lease_start.get(), LEASE_EXPIRY) {
            // The commit outlasted the lease, so a successor may have missed it.
            let transaction = self.connection.begin(Mode::Read)?;
            self.check_token(&transaction).await?;
        }
        Ok(())
    }

    async fn write_checked(
        &self,
        transaction: Transaction,
        kind: WriteKind,
        issue: &dyn Fn(&Transaction) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        self.lease_start.set(None);
        self.connection
            .observer
            .on_token_check(transaction.as_ref());
        self.check_token(&transaction).await?;
        if kind == WriteKind::Deletion {
            return transaction.commit_with(issue).await;
        }
        let now = self.now();
        let is_burst = self.is_within(self.last_check.replace(Some(now)), LEASE_EXPIRY);
        let lease_start = (is_burst && kind == WriteKind::Data).then_some(now);
        let issue_all = |transaction: &Transaction| {
            if !self.is_token_stored.get() {
                transaction.put(OWNER_KEY, &self.token.as_str().into())?;
            }
            if let Some(start) = lease_start {
                transaction.put(LEASE_KEY, &(start.wall.as_millis() as f64).into())?;
            } else if kind == WriteKind::Manifest {
                transaction.delete(LEASE_KEY)?;
            }
            issue(transaction)
        };
        transaction.commit_with(&issue_all).await?;
        self.is_token_stored.set(true);
        self.lease_start.set(lease_start);
        Ok(())
    }

    /// Fails and closes the connection unless the stored token is this store's. The transaction is still active on return.
    async fn check_token(&self, transaction: &Transaction) -> Result<(), Failure> {
        let request = transaction.get(OWNER_KEY)?;
        transaction.await_results(&request).await?;
        let found = result_of(&request)?.as_string();
        if found.map_or(!self.is_token_stored.get(), |token| token == self.token) {
            return Ok(());
        }
        let detail = "another tab or worker has taken over the store";
        let error = Error::new(ErrorKind::Lost, operation::TAKEOVER, detail);
        self.connection.mark_lost(&error);
        Err(Failure::Fatal(error))
    }

    fn now(&self) -> Timestamp {
        Timestamp {
            monotonic: self.connection.observer.monotonic(),
            wall: Duration::from_millis(WebRuntime.wall_ms()),
        }
    }

    /// Whether less than `span` has passed since `start`, by both clocks.
    fn is_within(&self, start: Option<Timestamp>, span: Duration) -> bool {
        let now = self.now();
        start.is_some_and(|start| {
            now.monotonic < start.monotonic + span && now.wall < start.wall + span
        })
    }
}
