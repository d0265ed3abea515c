-- Builds the globals that scripts see. Runs once in each VM, with the real globals as its environment.
local native = ...
local error, next, pcall, setmetatable, type = error, next, pcall, setmetatable, type

local function expect(value, kind, position, name)
  if type(value) ~= kind then
    error(("bad argument #%d to '%s' (%s expected, got %s)"):format(position, name, kind, type(value)), 3)
  end
end

-- Reimplemented in Lua so that the hook runs during the loop, even if the callback is a native function.

function table.foreach(items, visit)
  expect(items, 'table', 1, 'foreach')
  expect(visit, 'function', 2, 'foreach')
  for key, value in pairs(items) do
    local result = visit(key, value)
    if result ~= nil then return result end
  end
end

function table.foreachi(items, visit)
  expect(items, 'table', 1, 'foreachi')
  expect(visit, 'function', 2, 'foreachi')
  for index = 1, #items do
    local result = visit(index, rawget(items, index))
    if result ~= nil then return result end
  end
end

-- Reads all pieces before compiling, so that no script code runs during parsing.
function load(read, name)
  expect(read, 'function', 1, 'load')
  local pieces = {}
  while true do
    local ok, piece = pcall(read)
    if not ok then return nil, piece end
    if piece == nil or piece == '' then return loadstring(table.concat(pieces), name or '=(load)') end
    if type(piece) ~= 'string' and type(piece) ~= 'number' then return nil, 'reader function must return a string' end
    pieces[#pieces + 1] = piece
  end
end

local function less(one, other) return one < other end

local function comparison(given)
  return given and function(one, other) return (given(one, other)) end or less
end

local function resumed(ok, ...)
  if ok then return ... end
  error((...), 3)
end

-- Calls the sandbox's coroutine.resume, which enforces the limits on the coroutine.
function coroutine.wrap(body)
  expect(body, 'function', 1, 'wrap')
  local thread, resume = coroutine.create(body), coroutine.resume
  return function(...) return resumed(resume(thread, ...)) end
end

local function matches(text, pattern)
  local offset, next_match = 0, native.next_match
  local function advance(to, ...)
    offset = to
    return ...
  end
  return function() return advance(next_match(text, pattern, offset)) end
end

local major, minor, patch = redis.REDIS_VERSION:match('(%d+)%.(%d+)%.(%d+)')
local loading = {
  LOG_DEBUG = 0, LOG_VERBOSE = 1, LOG_NOTICE = 2, LOG_WARNING = 3, log = redis.log,
  REDIS_VERSION = redis.REDIS_VERSION, REDIS_VERSION_NUM = major * 65536 + minor * 256 + patch,
}
for name, value in next, loading do redis[name] = value end
loading.register_function = native.register_function
redis.REPL_NONE, redis.REPL_AOF, redis.REPL_SLAVE, redis.REPL_REPLICA, redis.REPL_ALL = 0, 1, 2, 2, 3
function redis.replicate_commands() return true end
function redis.breakpoint() return false end
function redis.debug() end

-- A read-only table is an empty proxy. Its metatable, which is hidden from scripts, indexes the backing table.

local contents = {}

local function reject_write() error('Attempt to modify a readonly table', 2) end

local function read_only(content, shown_metatable)
  local metatable = { __index = content, __newindex = reject_write, __metatable = shown_metatable or false }
  local view = setmetatable({}, metatable)
  contents[view] = content
  return view, metatable
end

local strict = {
  __index = function(_, name)
    if type(name) ~= 'string' and type(name) ~= 'number' then name = type(name) end
    error("Script attempted to access nonexistent global variable '" .. name .. "'", 2)
  end,
}

-- The allowed globals. Excluded: file access, getfenv, setfenv, and newproxy, whose finalizers would run without the hook.
local globals = setmetatable({}, strict)
for _, name in next, {
  '_VERSION', 'assert', 'collectgarbage', 'error', 'gcinfo', 'getmetatable', 'ipairs', 'load', 'loadstring', 'next',
  'pairs', 'pcall', 'rawequal', 'rawget', 'rawset', 'select', 'setmetatable', 'tonumber', 'tostring', 'type', 'unpack',
  'xpcall', 'bit', 'cjson', 'cmsgpack', 'coroutine', 'math', 'redis', 'string', 'struct', 'table',
} do
  globals[name] = type(_G[name]) == 'table' and read_only(_G[name]) or _G[name]
end
globals.os = read_only({ clock = native.clock })
globals.server = globals.redis -- Valkey's name
loading = read_only(setmetatable(loading, strict))
getmetatable('').__metatable = read_only({ __index = globals.string })

local view, metatable = read_only(globals, (read_only({ __index = read_only(globals) })))
globals._G = view
setfenv(0, view)

-- In the order of `RegistrySlot` in vm.rs.
return globals, setmetatable({ redis = loading, server = loading }, strict), metatable, contents, {}, {},
  native.record_error_location, function(items, key) return items[key] end, comparison, matches
