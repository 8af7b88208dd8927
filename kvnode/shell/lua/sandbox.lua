-- The globals of scripts. Only what is listed here can be reached, and none of it can be changed, so
-- that one script leaves nothing behind for the next. No object of Python is ever handed to a script.
--
-- Arguments: `redis.call` in Python, the same for arguments in a table, further functions of Python by
-- library, and one that makes those of a new `cjson`. Each function of Python returns its value, or nil and an error.
local py_call, py_call_packed, py_libraries, py_new_cjson = ...

local error, pcall, xpcall, type, pairs, tostring = error, pcall, xpcall, type, pairs, tostring
local rawget, rawset, setmetatable, setfenv = rawget, rawset, setmetatable, setfenv
local loadstring, collectgarbage, getinfo, unpack = loadstring, collectgarbage, debug.getinfo, unpack
local next, select = next, select
local byte, find, gsub, insert = string.byte, string.find, string.gsub, table.insert

local READ_ONLY = "Attempt to modify a readonly table"
-- A read-only view -> the fields that it shows.
local frozen = setmetatable({}, {__mode = "k"})

local function refuse() error(READ_ONLY, 2) end
local NOTHING = setmetatable({}, {__newindex = refuse, __metatable = false})
frozen[NOTHING] = {}

local function freeze(fields)
  local view = setmetatable({}, {__index = fields, __newindex = refuse, __metatable = NOTHING})
  frozen[view] = fields
  return view
end

-- For the functions that pass a metatable by.
local function unless_frozen(write)
  return function(target, ...)
    if frozen[target] then error(READ_ONLY, 2) end
    return write(target, ...)
  end
end

local function library(functions, fields)
  for name, py_function in pairs(functions) do
    local several = find(name, "^unpack") or name == "encode_sparse_array"  -- these return a table of their results
    fields[name] = function(...)
      local returned, value, problem = pcall(py_function, ...)
      if not returned or problem then error(problem or "bad argument to '" .. name .. "'", 2) end
      if several then return unpack(value, 1, value.n) end
      return value
    end
  end
  return freeze(fields)
end

local function attempt(...)
  local count = select("#", ...)
  local returned, value, problem
  if count < 1000 then
    returned, value, problem = pcall(py_call, ...)
  else  -- a function of C has room for 8,000 values
    returned, value, problem = pcall(py_call_packed, {...}, count)
  end
  if not returned then return nil, "ERR not enough memory for this command" end
  return value, problem
end

local function reply_of(make)
  return function(...)
    local text = ...
    if select("#", ...) == 1 and type(text) == "string" then return make(text) end
    return {err = "ERR wrong number or type of arguments"}
  end
end

local function ignore() end

local redis = {
  call = function(...)
    local value, problem = attempt(...)
    if problem then error({err = problem}) end
    return value
  end,
  pcall = function(...)
    local value, problem = attempt(...)
    if problem then return {err = problem} end
    return value
  end,
  error_reply = reply_of(function(text)
    text = gsub(text, "^%-", "")
    return {err = find(text, " ", 1, true) and text or "ERR " .. text}
  end),
  status_reply = reply_of(function(text) return {ok = text} end),
  replicate_commands = function() return true end,
  log = ignore, debug = ignore, breakpoint = ignore,
  LOG_DEBUG = 0, LOG_VERBOSE = 1, LOG_NOTICE = 2, LOG_WARNING = 3,
  REPL_NONE = 0, REPL_AOF = 1, REPL_SLAVE = 2, REPL_REPLICA = 2, REPL_ALL = 3,
  REDIS_VERSION = "7.2.4", REDIS_VERSION_NUM = 0x070204,
}

local globals = setmetatable({}, {__index = function(_, name)
  error("Script attempted to access nonexistent global variable '" .. tostring(name) .. "'", 2)
end})
local environment = freeze(globals)

-- Bytecode is not verified by Lua 5.1, and could reach any memory.
local function compile(source, name)
  if type(source) ~= "string" or byte(source) == 27 then return nil, "only Lua source can be loaded" end
  local chunk, problem = loadstring(source, name)
  return chunk and setfenv(chunk, environment), problem
end

local function caught(returned, first, ...)
  if not returned and type(first) == "table" and type(rawget(first, "err")) == "string" then
    return returned, rawget(first, "err")
  end
  return returned, first, ...
end

for name in string.gmatch([[_VERSION assert error gcinfo getmetatable ipairs rawequal
    select tonumber tostring type unpack xpcall]], "%S+") do
  globals[name] = _G[name]
end
table.insert = unless_frozen(insert)
local null = newproxy()
local function next_field(target, key) return next(frozen[target] or target, key) end
local function new_cjson(functions)
  local fields = {null = null, _NAME = "cjson", _VERSION = "2.1.0"}
  fields.new = function()
    local made, others = pcall(py_new_cjson)
    if not made then error("not enough memory", 2) end
    return new_cjson(others)
  end
  return library(functions, fields)
end
globals._G = environment
globals.next = next_field
globals.pairs = function(target)
  if frozen[target] then return next_field, target, nil end
  return pairs(target)
end
globals.rawget = function(target, key) return rawget(frozen[target] or target, key) end
globals.rawset = unless_frozen(rawset)
globals.setmetatable = unless_frozen(setmetatable)
globals.loadstring = compile
globals.pcall = function(...) return caught(pcall(...)) end
globals.collectgarbage = function(option)
  return collectgarbage(option == "count" and "count" or "collect")
end
globals.string, globals.table = freeze(string), freeze(table)
globals.math, globals.coroutine = library(py_libraries.math, math), freeze(coroutine)
globals.redis = library(py_libraries.redis, redis)
globals.cjson = new_cjson(py_libraries.cjson)
globals.cmsgpack = library(py_libraries.cmsgpack, {})
globals.struct = library(py_libraries.struct, {})
globals.bit = library(py_libraries.bit, {})
getmetatable("").__metatable = NOTHING

-- Should a script ever reach the real globals, they are empty.
local real = _G
for name in pairs(real) do
  if name ~= "tostring" then real[name] = nil end
end

local function describe(problem)
  local text = type(problem) == "table" and rawget(problem, "err")
  if type(text) ~= "string" then
    text = "ERR " .. (type(problem) == "table" and "unknown error" or tostring(problem))
  end
  for level = 2, 12 do
    local frame = getinfo(level, "Sl")
    if frame and frame.source == "@user_script" then return {text, frame.currentline} end
  end
  return {text}
end

-- Returns true and the script's value, or false, its error and the line of that.
local function run(chunk, keys, argv)
  globals.KEYS, globals.ARGV = keys, argv
  local returned, value = xpcall(chunk, describe)
  globals.KEYS, globals.ARGV = nil, nil
  if collectgarbage("count") > 16384 then collectgarbage("collect") end
  if returned then return true, value, false end
  if type(value) ~= "table" then return false, "ERR " .. tostring(value), false end
  return false, value[1], value[2] or false
end

local function run_spread(chunk, count, ...)
  return run(chunk, {unpack({...}, 1, count)}, {select(count + 1, ...)})
end

return compile, run, run_spread, null
