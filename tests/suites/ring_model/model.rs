//! The model's enabled actions, the limits on an execution, and the safety and reachability properties.

use stateright::{Model, Property};

use crate::log::{Log, Payload, Term};
use crate::mutation::Mutation;
use crate::quorum::{Id, REPLICAS};
use crate::state::{Message, Read, Role, State};
use crate::transition::Transition;

pub const ONE_LEADER: &str = "a term has one leader";
pub const LOGS_MATCH: &str = "logs with an entry in common have all before it in common";
pub const STATES_AGREE: &str = "no two replicas apply different entries at one index";
pub const LEADERS_COMPLETE: &str = "the newest leader has all that is committed";
pub const NO_LOST_WRITES: &str = "the newest leader has every acknowledged write";
pub const ON_W_DISKS: &str = "an acknowledged write is on W disks";
pub const LINEARIZABLE: &str = "reads and writes are linearizable";
pub const READ_AFTER_FAILOVER: &str =
    "reached: a write is acknowledged, and read under the next leader";
pub const LOSS_FLAG_CLEARED: &str = "reached: a replica has lost entries, and is trusted again";
pub const CHANGE_COMMITTED: &str = "reached: a change of the configuration is committed";

/// Limits on the actions of an execution. They also bound the messages and the logs.
#[derive(Clone, Copy, Debug, Default)]
pub struct Limits {
    pub max_term: Term,
    pub writes: u8,
    pub reads: u8,
    pub process_crashes: u8,
    /// Machine crashes with `appendfsync everysec`. With `always` they are equivalent to process crashes.
    pub machine_crashes: u8,
    /// Whether the leader may change from the first configuration to the second.
    pub config_change: bool,
    /// Whether an append may deliver only a prefix of the leader's log.
    pub partial_appends: bool,
}

#[derive(Clone, Debug)]
pub struct RingModel {
    pub start: State,
    pub limits: Limits,
    pub mutation: Option<Mutation>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    Campaign(Id),
    Deliver(Message, Id),
    StoreLog(Id),
    Write(Id, u8),
    Read(Id, u8),
    WeakRead(Id, u8),
    ServeRead(Id, u8),
    CrashProcess(Id),
    CrashMachine(Id, Log),
    ChangeConfig(Id, Payload),
}

impl RingModel {
    pub fn new(start: State, limits: Limits) -> Self {
        Self {
            start,
            limits,
            mutation: None,
        }
    }

    fn transition(&self, state: &State) -> Transition {
        Transition {
            state: state.clone(),
            mutation: self.mutation,
        }
    }

    fn add_deliveries(&self, state: &State, actions: &mut Vec<Action>) {
        for message in &state.network {
            for id in (0..REPLICAS).filter(|id| message.is_addressed_to(*id)) {
                actions.push(Action::Deliver(*message, id));
                if let Message::Append {
                    term,
                    from,
                    log,
                    commit,
                } = *message
                    && self.limits.partial_appends
                {
                    let prefixes = (1..log.last_index()).map(|length| Message::Append {
                        term,
                        from,
                        log: log.prefix(length),
                        commit,
                    });
                    actions.extend(prefixes.map(|prefix| Action::Deliver(prefix, id)));
                }
            }
        }
    }

    fn add_client_actions(&self, state: &State, id: Id, actions: &mut Vec<Action>) {
        let replica = state.replica(id);
        let next_write = (1..=self.limits.writes).find(|v| !state.history.has_begun_write(*v));
        if let Some(value) = next_write
            && replica.role == Role::Leader
        {
            actions.push(Action::Write(id, value));
        }
        let next_read =
            (0..self.limits.reads).find(|read| state.reads[usize::from(*read)] == Read::Unsent);
        if let Some(read) = next_read {
            let may_read = replica.has_committed_in_its_term()
                || self.mutation == Some(Mutation::ReadBeforeOwnTerm);
            // A setting with W + R <= N has only weak reads.
            if !state.configs[0].reads_are_strong() {
                actions.push(Action::WeakRead(id, read));
            } else if replica.role == Role::Leader && may_read {
                actions.push(Action::Read(id, read));
            }
        }
        let transition = self.transition(state);
        for (read, number) in state.reads.iter().zip(0..) {
            if let Read::Ready { index } = *read
                && index <= transition.applied_index(id)
            {
                actions.push(Action::ServeRead(id, number));
            }
        }
    }

    fn add_crashes(&self, state: &State, id: Id, actions: &mut Vec<Action>) {
        if state.process_crashes < self.limits.process_crashes {
            actions.push(Action::CrashProcess(id));
        }
        if state.machine_crashes < self.limits.machine_crashes {
            let logs = state.replica(id).surviving_logs();
            actions.extend(logs.into_iter().map(|log| Action::CrashMachine(id, log)));
        }
    }
}

impl Model for RingModel {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        vec![self.start.clone()]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        self.add_deliveries(state, actions);
        for id in 0..REPLICAS {
            let replica = state.replica(id);
            if replica.stored_index < replica.log.last_index() {
                actions.push(Action::StoreLog(id));
            }
            self.add_client_actions(state, id, actions);
            let transition = self.transition(state);
            let change = transition.next_change(id);
            if let Some(payload) = change.filter(|_| self.limits.config_change) {
                actions.push(Action::ChangeConfig(id, payload));
            }
            if replica.role != Role::Leader
                && replica.ballot.term < self.limits.max_term
                && transition.active_config(id).has_member(id)
            {
                actions.push(Action::Campaign(id));
            }
            self.add_crashes(state, id, actions);
        }
    }

    fn next_state(&self, state: &State, action: Action) -> Option<State> {
        let mut transition = self.transition(state);
        match action {
            Action::Campaign(id) => transition.campaign(id),
            Action::Deliver(message, id) => transition.deliver(message, id),
            Action::StoreLog(id) => transition.store_log(id),
            Action::Write(id, value) => {
                transition.state.history.begin_write(value);
                transition.append(id, Payload::write(value));
            }
            Action::Read(id, read) => transition.begin_read(id, read),
            Action::WeakRead(id, read) => transition.weak_read(id, read),
            Action::ServeRead(id, read) => transition.serve_read(id, read),
            Action::CrashProcess(id) => transition.crash_process(id),
            Action::CrashMachine(id, log) => transition.crash_machine(id, log),
            Action::ChangeConfig(id, payload) => transition.append(id, payload),
        }
        transition.state.prune(self.mutation);
        (transition.state != *state).then_some(transition.state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        let mut properties = vec![
            Property::always(ONE_LEADER, |_, state: &State| {
                (state.observed.leaders.iter()).all(|leaders| leaders.count() <= 1)
            }),
            Property::always(LOGS_MATCH, logs_match),
            Property::always(STATES_AGREE, |_, state: &State| {
                !state.observed.diverged || state.observed.max_lossy > 1
            }),
            Property::always(LEADERS_COMPLETE, |_, state: &State| {
                let committed = state.observed.committed;
                state.observed.max_lossy > 1
                    || newest_leader_has(state, |log| log.starts_with(committed))
            }),
            Property::always(NO_LOST_WRITES, |_, state: &State| {
                let w = state.configs[0].w.min(state.configs[1].w);
                let mut acknowledged = state.history.acknowledged();
                state.observed.max_lossy >= w.max(2)
                    || acknowledged
                        .all(|value| newest_leader_has(state, |log| log.contains_value(value)))
            }),
            Property::always(LINEARIZABLE, |_, state: &State| {
                state.observed.linearizable || state.observed.max_lossy > 1
            }),
            Property::sometimes(READ_AFTER_FAILOVER, |_, state: &State| {
                let mut acknowledged = state.history.acknowledged();
                let mut leaders = state.observed.leaders.iter();
                let first = leaders.position(|leaders| leaders.count() > 0);
                let newest = state.newest_leader().map(|r| usize::from(r.ballot.term));
                newest > first
                    && acknowledged
                        .any(|value| state.history.read_values().any(|read| read == value))
            }),
        ];
        if self.limits.machine_crashes > 0 {
            properties.push(Property::sometimes(
                LOSS_FLAG_CLEARED,
                |_, state: &State| {
                    state.machine_crashes > 0
                        && state.replicas.iter().all(|r| !r.may_have_lost_entries)
                },
            ));
        } else if !self.limits.config_change {
            properties.push(Property::always(ON_W_DISKS, is_on_w_disks));
        }
        if self.limits.config_change {
            properties.push(Property::sometimes(CHANGE_COMMITTED, |_, state: &State| {
                let mut entries = state.observed.committed.entries();
                entries.any(|entry| entry.payload == Payload::LeaveJoint)
            }));
        }
        properties
    }
}

fn newest_leader_has(state: &State, predicate: impl Fn(Log) -> bool) -> bool {
    let leader = state.newest_leader();
    leader.is_none_or(|leader| predicate(leader.log))
}

fn logs_match(_: &RingModel, state: &State) -> bool {
    let pairs = [(0, 1), (0, 2), (1, 2)];
    pairs.iter().all(|(one, other)| {
        let (one, other) = (state.replica(*one).log, state.replica(*other).log);
        let shorter = one.last_index().min(other.last_index());
        let common = one.common_prefix_len(other);
        (common + 1..=shorter).all(|index| one.term_at(index) != other.term_at(index))
    })
}

fn is_on_w_disks(_: &RingModel, state: &State) -> bool {
    let mut acknowledged = state.history.acknowledged();
    acknowledged.all(|value| {
        let stored = state.replicas.iter().map(|r| r.log.prefix(r.stored_index));
        let holders = stored.filter(|log| log.contains_value(value));
        holders.count() >= usize::from(state.configs[0].w)
    })
}
