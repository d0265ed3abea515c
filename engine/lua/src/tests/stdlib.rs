//! Differential test of the overridden functions against Lua's own, with random arguments.

use super::*;

/// A script that makes random calls and returns one line of output for each.
const RANDOM_CALLS_SCRIPT: &str = r#"
    local seed, lines = 1, {}
    local function below(bound) seed = seed * 16807 % 2147483647 return seed % bound end
    local function any(items) return items[1 + below(#items)] end
    local function join(items, most)
        local text = ''
        for _ = 1, below(most) do text = text .. any(items) end
        return text
    end
    local function note(...)
        local line = ''
        for i = 1, select('#', ...) do line = line .. '|' .. tostring((select(i, ...))) end
        lines[#lines + 1] = line
    end
    local items = {'a', 'b', '.', '.', '*', '+', '-', '?', '(.-)', '(a*)', '((.)b?)', '()', ')', '^', '$', '%', '%1',
        '%a', '%S', '%d', '%p', '%z', '[', ']', '[^a]', '[a-c%d]', '[]-]', '%b()', '%f[%w]', '\0'}
    local replacements = {'<%0>', '%1%%', '%2', '%', 7, {a = 'A', b = false, [1] = {}}, function(_, b) return b end}
    for _ = 1, 5000 do
        local text, pattern = join({'a', 'a', 'b', '1', ' ', '(', ')', ']', '-', '\0'}, 9), join(items, 6)
        note(text, pattern, pcall(string.find, text, pattern, below(16) - 8, below(9) == 0))
        note(text, pattern, pcall(string.match, text, pattern))
        note(text, pattern, pcall(string.gsub, text, pattern, any(replacements), below(12) - 1))
        note((pcall(function() for a, b in text:gmatch(pattern) do note(text, pattern, a, b) end end)))
    end
    for _ = 1, 300 do
        local list = {below(9), below(9), below(9), below(9)}
        table.sort(list, below(2) == 0 and function(a, b) return a > b end or nil)
        note(table.remove(list, below(7) - 1))
        table.insert(list, below(8) - 1, ('x'):rep(below(4) - 1))
        note(unpack(list, below(4) - 2, below(9) - 2))
    end
    local co = coroutine.wrap(function(...) note(coroutine.yield(...)) error('end', 0) end)
    note(co(1, nil))
    note(pcall(co, 2, 3))
    note(pcall(co))
    note(xpcall(function() return 1, nil end, error))
    note(xpcall(error, type))
    note(table.foreachi({5, 6}, note), table.foreach({a = 1}, type))
    for _, f in ipairs{unpack, pairs, rawget, rawset, setmetatable, pcall, xpcall, loadstring, coroutine.resume,
        table.insert, table.remove, table.sort, string.rep, string.find, string.gsub, string.gmatch} do
        note(pcall(f))
    end
    return lines"#;

#[test]
fn overrides_behave_like_the_originals() {
    let original = interpreter::Interpreter::new().enter(None, &GENEROUS_LIMITS, |stack| {
        let compiled = stack.compile(RANDOM_CALLS_SCRIPT.as_bytes(), b"@user_script");
        let result = compiled.and_then(|()| stack.call(0, 1, 0));
        result.and_then(|()| convert::pop_reply(stack)).ok()
    });
    let Ok(Some(Reply::Array(expected))) = original else {
        panic!("{original:?}")
    };
    let reply = run(RANDOM_CALLS_SCRIPT, &GENEROUS_LIMITS);
    let Ok(Reply::Array(lines)) = reply else {
        panic!("{reply:?}")
    };
    for (line, expected) in lines.iter().zip(&expected) {
        assert_eq!(line, expected);
    }
    assert_eq!(lines.len(), expected.len());
}
