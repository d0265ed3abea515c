let store = trilith_server::open("data")?;
store.put(b"user:1", b"Alex")?;
assert_eq!(store.get(b"user:1")?.as_deref(), Some(&b"Alex"[..]));
store.close()?;
