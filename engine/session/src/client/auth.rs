//! A client's authentication and authorization: AUTH, HELLO, and the check before each command.

use bytes::Bytes;
use trilith_redis::command::table::find;
use trilith_redis::command::{Protocol, Reply, parse_integer};
use trilith_redis::resp::REDIS_VERSION;

use super::Client;
use crate::access::{Refusal, WRONG_PASSWORD, text};
use crate::{Cause, CommandId, clients};

impl Client {
    /// Changes the protocol of replies.
    pub fn set_protocol(&mut self, protocol: Protocol) {
        self.protocol = protocol;
        self.entry
            .change(|attributes| attributes.protocol = protocol);
    }

    /// Whether the client has to authenticate before anything else.
    #[inline]
    pub fn needs_authentication(&self) -> bool {
        self.hub.attention.is_for(Cause::Access) && !self.identity.is_authenticated()
    }

    /// Whether the connection may stay open. One that only listens sends nothing that could be rejected, so it is
    /// closed when its user gets a password that it has not presented.
    #[inline]
    pub fn may_stay(&mut self) -> bool {
        !self.hub.attention.is_for(Cause::Access)
            || (self.hub.access.renew(&mut self.identity) && self.identity.is_authenticated())
            || (self.tracking.is_none() && !self.entry.is_listener())
    }

    /// Checks a request against the user's current permissions, and logs a denial.
    ///
    /// # Errors
    /// The reply for [`reject`](Self::reject); `None` if the user was deleted and the connection must be closed.
    pub fn authorize(&mut self, words: &[Bytes]) -> Result<(), Option<Reply>> {
        match self.hub.access.refuse(&mut self.identity, words) {
            None => Ok(()),
            Some(refusal) => {
                let spec = words.first().and_then(|name| find(name));
                Err(self.report(refusal, spec.map(|spec| CommandId::new(spec, words))))
            }
        }
    }

    /// Adds a denial to ACL LOG, and returns the reply to the refused command, if it has one.
    pub fn report(&self, refusal: Refusal, command: Option<CommandId>) -> Option<Reply> {
        match refusal {
            Refusal::Denied {
                reply,
                reason,
                object,
            } => {
                let context = if self.is_in_multi() {
                    "multi"
                } else {
                    "toplevel"
                };
                let (user, command) = (
                    self.identity.name(),
                    command.map(CommandId::name).unwrap_or_default(),
                );
                self.hub
                    .log_denial(context, reason, object, user, &self.entry, &command);
                Some(reply)
            }
            Refusal::Unauthenticated(reply) | Refusal::Invalid(reply) => Some(reply),
            Refusal::Gone => None,
        }
    }

    /// Answers AUTH; `words` are those after its name.
    pub(super) fn auth(&mut self, words: &[Bytes]) -> Reply {
        let (name, password) = match words {
            [_] if self.hub.access.is_open() => {
                return Reply::error(
                    "ERR AUTH <password> called without any password configured for the default user. Are you sure your configuration is correct?",
                );
            }
            [password] => (&b"default"[..], password),
            [name, password] => (&name[..], password),
            _ => return Reply::SYNTAX,
        };
        if self.authenticate("auth", name, password) {
            Reply::OK
        } else {
            WRONG_PASSWORD
        }
    }

    /// Whether the client is the user it says it is; from then on it counts as that one.
    fn authenticate(&mut self, command: &str, name: &[u8], password: &[u8]) -> bool {
        if !self
            .hub
            .access
            .authenticate(&mut self.identity, name, password)
        {
            self.hub.log_denial(
                "toplevel",
                "auth",
                command.to_ascii_uppercase(),
                &text(name),
                &self.entry,
                command,
            );
            return false;
        }
        let user = self.identity.name().to_owned();
        self.entry.change(|attributes| attributes.user = user);
        true
    }

    pub(super) fn hello(&mut self, words: &[Bytes]) -> Reply {
        let mut protocol = self.protocol;
        if let Some(version) = words.get(1) {
            protocol = match parse_integer(version) {
                Some(2) => Protocol::Resp2,
                Some(3) => Protocol::Resp3,
                Some(_) => return Reply::error("NOPROTO unsupported protocol version"),
                None => {
                    return Reply::error("ERR Protocol version is not an integer or out of range");
                }
            };
        }
        let (mut name, mut shown) = (None, None);
        let mut options = words.get(2..).unwrap_or_default();
        loop {
            options = match options {
                [] => break,
                [option, value, rest @ ..] if option.eq_ignore_ascii_case(b"setname") => {
                    if !clients::is_name(value) {
                        return clients::BAD_NAME;
                    }
                    name = Some(Bytes::copy_from_slice(value));
                    rest
                }
                [option, name, password, rest @ ..] if option.eq_ignore_ascii_case(b"auth") => {
                    shown = Some((name, password));
                    rest
                }
                [option, ..] => {
                    let option = String::from_utf8_lossy(option);
                    return Reply::Error(
                        format!("ERR Syntax error in HELLO option '{option}'").into(),
                    );
                }
            };
        }
        if let Some((name, password)) = shown
            && !self.authenticate("hello", name, password)
        {
            return WRONG_PASSWORD;
        }
        if !self.identity.is_authenticated() {
            return Reply::error(
                "NOAUTH HELLO must be called with the client already authenticated, otherwise the HELLO <proto> AUTH <user> <pass> option can be used to authenticate the client and select the RESP protocol version at the same time",
            );
        }
        self.set_protocol(protocol);
        self.entry.change(|attributes| {
            if let Some(name) = name {
                attributes.name = name;
            }
        });
        let number = if protocol == Protocol::Resp3 { 3 } else { 2 };
        let mut pairs = vec![
            ("server", Reply::fixed("redis")),
            ("version", Reply::fixed(REDIS_VERSION)),
            ("proto", Reply::Int(number)),
            ("id", self.id()),
        ];
        if self.is_sentinel() {
            pairs.push(("mode", Reply::fixed("sentinel")));
        } else {
            pairs.push(("mode", Reply::fixed(self.mode.name())));
            pairs.push(("role", Reply::fixed("master")));
        }
        pairs.push(("modules", Reply::Array(Vec::new())));
        let named = |(name, value)| (Reply::fixed(name), value);
        Reply::Map(pairs.into_iter().map(named).collect())
    }
}
