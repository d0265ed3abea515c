//! Redacts passwords from commands before they are displayed.

use bytes::Bytes;

const REDACTED: Bytes = Bytes::from_static(b"(redacted)");

/// Returns a command's arguments with all potential secrets redacted.
pub fn without_secrets(args: &[Bytes]) -> Vec<Bytes> {
    let is = |at: usize, name: &str| {
        let arg = args.get(at);
        arg.is_some_and(|arg| arg.eq_ignore_ascii_case(name.as_bytes()))
    };
    let (is_auth, is_hello) = (is(0, "auth"), is(0, "hello"));
    let is_setuser = is(0, "acl") && is(1, "setuser");
    let is_config_set = is(0, "config") && is(1, "set");
    let is_secret = |at: usize| {
        (is_auth && at > 0)
            || (is_hello && (is(at.wrapping_sub(1), "auth") || is(at.wrapping_sub(2), "auth")))
            || (is_setuser && at > 2)
            || (is_config_set && is(at.wrapping_sub(1), "requirepass"))
    };
    let redact = |(at, arg): (_, &Bytes)| if is_secret(at) { REDACTED } else { arg.clone() };
    args.iter().enumerate().map(redact).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::split_args;

    #[test]
    fn passwords_are_redacted_in_any_position() {
        for line in [
            "AUTH secret",
            "auth alex secret",
            "HELLO 3 AUTH alex secret SETNAME me",
            "ACL SETUSER alex on >secret",
            "CONFIG SET timeout 5 requirepass secret",
        ] {
            let redacted = without_secrets(&split_args(line)).join(&b' ');
            let redacted = String::from_utf8(redacted).unwrap();
            assert!(!redacted.contains("secret"), "{redacted}");
            let name = line.split(' ').next().unwrap();
            assert!(redacted.starts_with(name), "{redacted}");
        }
        let args = [Bytes::from("GET"), Bytes::from("auth"), Bytes::from("x")];
        assert_eq!(without_secrets(&args), args);
    }
}
