//! Transfers between accounts, and audits of their total. Accounts start empty and may be overdrawn, so the total is
//! always zero.
//!
//! Unlike lists, balances can return to earlier values (the ABA problem), which WATCH must also detect.

use parking_lot::Mutex;

use super::client::Client;
use super::request::{Method, Outcome, Request};
use super::{KeyNames, ReadFinal};
use trilith_redis::command::{Reply, parse_integer};
use trilith_store::random::Random;

const ACCOUNTS: usize = 4;
/// Small, so that a transfer often reverses another.
const MAX_AMOUNT: u64 = 2;
const MAX_PIPELINE: u64 = 3;

/// The changes to two accounts' balances.
type Transfer = [(usize, i64); 2];

/// A set of accounts that may be accessed in one transaction.
pub(super) struct Bank {
    accounts: [String; ACCOUNTS],
    /// The lowest and highest balance of each account that the outcomes of the transfers allow.
    balance_ranges: [(i64, i64); ACCOUNTS],
    pub(super) audits: u64,
    /// The first audit that found a wrong total.
    failed_audit: Option<String>,
}

fn random_transfer(random: &mut Random) -> Transfer {
    let from = random.index(ACCOUNTS);
    let to = (from + 1 + random.index(ACCOUNTS - 1)) % ACCOUNTS;
    let amount = 1 + random.below(MAX_AMOUNT).cast_signed();
    [(from, -amount), (to, amount)]
}

/// The balances in the reply to a GET or MGET.
fn balances_in(reply: &Reply) -> Vec<i64> {
    match reply {
        Reply::Array(replies) => replies.iter().flat_map(balances_in).collect(),
        Reply::Bulk(digits) => Vec::from_iter(parse_integer(digits)),
        Reply::Null => vec![0],
        _ => Vec::new(),
    }
}

impl Bank {
    pub(super) fn new(names: &KeyNames) -> Self {
        Self {
            accounts: std::array::from_fn(|account| names.key("account", account)),
            balance_ranges: [(0, 0); ACCOUNTS],
            audits: 0,
            failed_audit: None,
        }
    }

    /// Builds the request for a transfer, or for an audit if `transfer` is `None`.
    fn request(&self, method: Method, transfer: Option<Transfer>) -> Request {
        let add = |(account, amount)| format!("INCRBY {} {amount}", &self.accounts[account]);
        let commands = match (transfer, method) {
            (Some(transfer), _) => transfer.map(add).into(),
            (None, Method::Plain) => vec![format!("MGET {}", self.accounts.join(" "))],
            (None, _) => Vec::from_iter(self.accounts.iter().map(|name| format!("GET {name}"))),
        };
        Request {
            method,
            keys: self.accounts.to_vec(),
            commands,
        }
    }

    /// Records a transfer before it is sent, because the client's process may end before the reply.
    fn begin(&mut self, transfer: Transfer) {
        for (account, amount) in transfer {
            let (low, high) = &mut self.balance_ranges[account];
            (*low, *high) = (*low + amount.min(0), *high + amount.max(0));
        }
    }

    fn finish(&mut self, transfer: Transfer, outcome: &Outcome) {
        for (account, amount) in transfer {
            let (low, high) = &mut self.balance_ranges[account];
            (*low, *high) = match outcome {
                Outcome::Committed(_) => (*low + amount.max(0), *high + amount.min(0)),
                Outcome::Unknown => (*low, *high),
                _ => (*low - amount.min(0), *high - amount.max(0)),
            };
        }
    }

    fn audit(&mut self, balances: &[i64], origin: &str) {
        self.audits += 1;
        if balances.len() != ACCOUNTS || balances.iter().sum::<i64>() != 0 {
            let text =
                format!("wrong total: the balances {balances:?} do not add up to 0 ({origin})");
            self.failed_audit.get_or_insert(text);
        }
    }

    /// Audits the final state, and returns all violations. With `has_guarantees`, a lost acknowledged transfer is a
    /// violation.
    pub(super) fn final_checks(
        &mut self,
        read: ReadFinal<'_>,
        has_guarantees: bool,
    ) -> Vec<String> {
        let get = |name| read(&format!("GET {name}"));
        let Some(replies) = self.accounts.iter().map(get).collect() else {
            return Vec::from_iter(self.failed_audit.take());
        };
        let balances = balances_in(&Reply::Array(replies));
        self.audit(&balances, "the final state");
        let mut violations = Vec::from_iter(self.failed_audit.take());
        for ((name, balance), (low, high)) in
            self.accounts.iter().zip(balances).zip(self.balance_ranges)
        {
            if has_guarantees && !(low..=high).contains(&balance) {
                violations.push(format!(
                    "wrong balance: {name} ends with {balance}, but its transfers allow only {low} to {high}"
                ));
            }
        }
        violations
    }
}

/// Runs one connection: a transaction with watches, or a pipeline of transfers and audits.
pub(super) async fn run(bank: &Mutex<Bank>, client: &mut Client) {
    if client.has_strong_reads && client.random.below(3) == 0 {
        match client.random.coin_flip() {
            true => transfer_watched(bank, client).await,
            false => audit_watched(bank, client).await,
        };
        return;
    }
    let (mut transfers, mut requests) = (Vec::new(), Vec::new());
    for _ in 0..=client.random.below(MAX_PIPELINE) {
        let transfer = (client.random.coin_flip()).then(|| random_transfer(&mut client.random));
        let is_plain = transfer.is_none() && client.random.below(4) == 0;
        let method = match is_plain {
            true => Method::Plain,
            false => client.random_method(),
        };
        let mut bank = bank.lock();
        transfer.inspect(|&transfer| bank.begin(transfer));
        requests.push(bank.request(method, transfer));
        transfers.push(transfer);
    }
    let outcomes = client.send(&requests).await;
    for ((transfer, request), outcome) in transfers.into_iter().zip(requests).zip(outcomes) {
        match (transfer, outcome) {
            (Some(transfer), outcome) => bank.lock().finish(transfer, &outcome),
            (None, Outcome::Committed(replies)) => {
                let balances = balances_in(&Reply::Array(replies));
                let origin = origin(client, request.method);
                bank.lock().audit(&balances, &origin);
            }
            (None, _) => {}
        }
    }
}

fn origin(client: &Client, method: Method) -> String {
    format!("{} at {} ms", client.origin(method), client.now_us() / 1000)
}

/// Watches accounts, and reads each in a separate round trip. Returns `None` if a request fails.
async fn watch_and_read(client: &mut Client, keys: &[String]) -> Option<Vec<i64>> {
    client.watch(keys).await.then_some(())?;
    let mut balances = Vec::new();
    for key in keys {
        client.pause().await;
        let outcome = client.send_one(Request::plain(format!("GET {key}"))).await;
        let Outcome::Committed(replies) = outcome else {
            return None;
        };
        balances.extend(replies.iter().flat_map(balances_in));
    }
    client.pause().await;
    Some(balances)
}

/// Computes the new balances on the client, so only WATCH keeps it from overwriting a concurrent transfer.
async fn transfer_watched(bank: &Mutex<Bank>, client: &mut Client) -> Option<()> {
    let transfer = random_transfer(&mut client.random);
    let keys = Vec::from(transfer.map(|(account, _)| bank.lock().accounts[account].clone()));
    let balances = watch_and_read(client, &keys).await?;
    let changes = keys.iter().zip(balances).zip(transfer);
    let sets =
        changes.map(|((key, balance), (_, amount))| format!("SET {key} {}", balance + amount));
    let request = Request {
        method: client.random_method(),
        commands: sets.collect(),
        keys,
    };
    bank.lock().begin(transfer);
    let outcome = client.send_one(request).await;
    bank.lock().finish(transfer, &outcome);
    Some(())
}

/// An empty transaction confirms that the balances, which were read one by one, belong to one state.
async fn audit_watched(bank: &Mutex<Bank>, client: &mut Client) -> Option<()> {
    let keys = bank.lock().accounts.to_vec();
    let balances = watch_and_read(client, &keys).await?;
    let request = Request {
        method: Method::Multi,
        commands: Vec::new(),
        keys,
    };
    if let Outcome::Committed(_) = client.send_one(request).await {
        bank.lock().audit(&balances, &origin(client, Method::Multi));
    }
    Some(())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The violations of a final state after one transfer of 2 from the first account to the second.
    fn violations(outcome: &Outcome, balances: [i64; ACCOUNTS], has_guarantees: bool) -> String {
        let mut bank = Bank::new(&KeyNames::new(0, vec!["a".into()]));
        let transfer = [(0, -2), (1, 2)];
        bank.begin(transfer);
        bank.finish(transfer, outcome);
        let mut balances = balances.iter().map(|n| Reply::text(n.to_string()));
        bank.final_checks(&mut |_| balances.next(), has_guarantees)
            .join("; ")
    }

    #[test]
    fn the_final_balances_must_match_the_outcomes() {
        let (before, after, twice) = ([0; ACCOUNTS], [-2, 2, 0, 0], [-4, 4, 0, 0]);
        for (outcome, allowed) in [
            (Outcome::Committed(Vec::new()), &[after][..]),
            (Outcome::Aborted, &[before]),
            (Outcome::Unknown, &[before, after]),
        ] {
            for balances in [before, after, twice] {
                let found = violations(&outcome, balances, true);
                assert_eq!(found.is_empty(), allowed.contains(&balances), "{found}");
                assert_eq!(violations(&outcome, balances, false), "");
            }
            assert!(violations(&outcome, [-2, 0, 0, 0], false).starts_with("wrong total"));
        }
    }
}
