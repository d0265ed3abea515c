//! A client's authentication and authorization: AUTH, HELLO, and the check before each command.

use bytes::Bytes;
use trilith_redis::command::table::find;
use trilith_redis::command::{Protocol, Reply, parse_integer};
use trilith_redis::resp::REDIS_VERSION;

use super::Client;
use crate::access::{Rejection, WRONG_PASSWORD, truncated_text};
use crate::{CommandId, Precheck, clients, map_reply};

impl Client {
    /// Changes the protocol of replies.
    pub fn set_protocol(&mut self, protocol: Protocol) {
        self.protocol = protocol;
        self.entry.update(|client| client.protocol = protocol);
    }

    /// Whether the client must authenticate before it can run other commands.
    #[inline]
    pub fn needs_authentication(&self) -> bool {
        self.hub.prechecks.contains(Precheck::Access) && !self.identity.is_authenticated()
    }

    /// Whether the connection may stay open. A client that receives pushes need not send any command, so it is disconnected
    /// if it has not authenticated and its user now requires a password.
    #[inline]
    pub fn may_stay_open(&mut self) -> bool {
        !self.hub.prechecks.contains(Precheck::Access)
            || (self.hub.access.refresh(&mut self.identity) && self.identity.is_authenticated())
            || (self.tracking.is_none() && !self.entry.is_streaming())
    }

    /// Checks a request against the user's current permissions, and logs a denial.
    ///
    /// # Errors
    /// The reply for [`reject`](Self::reject); `None` if the user was deleted and the connection must be closed.
    pub fn authorize(&mut self, args: &[Bytes]) -> Result<(), Option<Reply>> {
        match self.hub.access.check_request(&mut self.identity, args) {
            None => Ok(()),
            Some(rejection) => {
                let spec = args.first().and_then(|name| find(name));
                Err(self.report_rejection(rejection, spec.map(|spec| CommandId::new(spec, args))))
            }
        }
    }

    /// Adds a denial to ACL LOG, and returns the reply to the rejected command, if there is one.
    pub fn report_rejection(&self, rejection: Rejection, id: Option<CommandId>) -> Option<Reply> {
        match rejection {
            Rejection::Denied {
                reply,
                reason,
                object,
            } => {
                let is_in_multi = self.is_in_multi();
                let context = if is_in_multi { "multi" } else { "toplevel" };
                let (hub, user) = (&self.hub, self.identity.name());
                let command = id.map(CommandId::name).unwrap_or_default();
                hub.log_denial(context, reason, object, user, &self.entry, &command);
                Some(reply)
            }
            Rejection::Unauthenticated(reply) | Rejection::Invalid(reply) => Some(reply),
            Rejection::UserDeleted => None,
        }
    }

    /// Handles AUTH; `args` excludes the command name.
    pub(super) fn auth(&mut self, args: &[Bytes]) -> Reply {
        let (name, password) = match args {
            [_] if self.hub.access.allows_anonymous() => {
                return Reply::error(
                    "ERR AUTH <password> called without any password configured for the default user. Are you sure your configuration is correct?",
                );
            }
            [password] => (&b"default"[..], password),
            [name, password] => (&name[..], password),
            _ => return Reply::SYNTAX,
        };
        match self.authenticate("auth", name, password) {
            true => Reply::OK,
            false => WRONG_PASSWORD,
        }
    }

    /// Verifies the credentials and switches to that user. Logs a denial and returns false on failure.
    fn authenticate(&mut self, command: &str, name: &[u8], password: &[u8]) -> bool {
        let hub = &self.hub;
        if !hub.access.authenticate(&mut self.identity, name, password) {
            let (object, user) = (command.to_ascii_uppercase(), truncated_text(name));
            hub.log_denial("toplevel", "auth", object, &user, &self.entry, command);
            return false;
        }
        let user = self.identity.name().to_owned();
        self.entry.update(|client| client.user = user);
        true
    }

    pub(super) fn hello(&mut self, args: &[Bytes]) -> Reply {
        let mut protocol = self.protocol;
        if let Some(version) = args.get(1) {
            protocol = match parse_integer(version) {
                Some(2) => Protocol::Resp2,
                Some(3) => Protocol::Resp3,
                Some(_) => return Reply::error("NOPROTO unsupported protocol version"),
                None => {
                    return Reply::error("ERR Protocol version is not an integer or out of range");
                }
            };
        }
        let (mut name, mut credentials) = (None, None);
        let mut options = args.get(2..).unwrap_or_default();
        loop {
            options = match options {
                [] => break,
                [option, value, rest @ ..] if option.eq_ignore_ascii_case(b"setname") => {
                    if !clients::is_valid_name(value) {
                        return clients::BAD_NAME;
                    }
                    name = Some(Bytes::copy_from_slice(value));
                    rest
                }
                [option, name, password, rest @ ..] if option.eq_ignore_ascii_case(b"auth") => {
                    credentials = Some((name, password));
                    rest
                }
                [option, ..] => {
                    let option = String::from_utf8_lossy(option);
                    let text = format!("ERR Syntax error in HELLO option '{option}'");
                    return Reply::Error(text.into());
                }
            };
        }
        if let Some((name, password)) = credentials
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
        self.entry.update(|attributes| {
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
        map_reply(pairs)
    }
}
