//! Commands as they may be shown: without the passwords in them.

use bytes::Bytes;

const REDACTED: Bytes = Bytes::from_static(b"(redacted)");

/// The words of a command; those that are secret, or may be, are replaced.
pub fn without_secrets(words: &[Bytes]) -> Vec<Bytes> {
    let is = |at: usize, name: &str| {
        let word = words.get(at);
        word.is_some_and(|word| word.eq_ignore_ascii_case(name.as_bytes()))
    };
    let (is_auth, is_hello) = (is(0, "auth"), is(0, "hello"));
    let is_rules = is(0, "acl") && is(1, "setuser");
    let is_setting = is(0, "config") && is(1, "set");
    let is_secret = |at: usize| {
        (is_auth && at > 0)
            || (is_hello && (is(at.wrapping_sub(1), "auth") || is(at.wrapping_sub(2), "auth")))
            || (is_rules && at > 2)
            || (is_setting && is(at.wrapping_sub(1), "requirepass"))
    };
    let words = words.iter().enumerate();
    words
        .map(|(at, word)| match is_secret(at) {
            true => REDACTED,
            false => word.clone(),
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn passwords_are_left_out_wherever_they_stand() {
        for line in [
            "AUTH secret",
            "auth alex secret",
            "HELLO 3 AUTH alex secret SETNAME me",
            "ACL SETUSER alex on >secret",
            "CONFIG SET timeout 5 requirepass secret",
        ] {
            let words: Vec<Bytes> = line
                .split(' ')
                .map(|word| Bytes::copy_from_slice(word.as_bytes()))
                .collect();
            let shown = without_secrets(&words).join(&b' ');
            let shown = String::from_utf8(shown).unwrap();
            assert!(!shown.contains("secret"), "{shown}");
            assert!(
                shown.starts_with(line.split(' ').next().unwrap()),
                "{shown}"
            );
        }
        let words = [Bytes::from("GET"), Bytes::from("auth"), Bytes::from("x")];
        assert_eq!(without_secrets(&words), words);
    }
}
