-- Exports and imports keys as Redis commands, because Redis 7 cannot restore a DUMP of Redis 8.
local step, given = ARGV[1], cjson.decode(ARGV[2])

if step == 'import' then
  for _, command in ipairs(given) do redis.call(unpack(command)) end
  return '{}'
end

-- A reply counts as Redis's memory, so a large one would make it evict keys.
local BATCH_BYTES, COMMAND_BYTES = 4 * 1024 * 1024, 50
local cursor, commands, bytes = given.cursor, {}, 0

local function add(...)
  local command = {...}
  commands[#commands + 1] = command
  bytes = bytes + COMMAND_BYTES
  for _, word in ipairs(command) do bytes = bytes + #word end
end

local exporters = {}
function exporters.none() end -- The key has just expired.
function exporters.string(key) add('SET', key, redis.call('GET', key)) end
function exporters.hash(key)
  local fields = redis.call('HGETALL', key)
  for i = 1, #fields, 2 do add('HSET', key, fields[i], fields[i + 1]) end
end
function exporters.set(key)
  for _, member in ipairs(redis.call('SMEMBERS', key)) do add('SADD', key, member) end
end
function exporters.list(key)
  for _, item in ipairs(redis.call('LRANGE', key, 0, -1)) do add('RPUSH', key, item) end
end
function exporters.zset(key)
  local members = redis.call('ZRANGE', key, 0, -1, 'WITHSCORES')
  for i = 1, #members, 2 do add('ZADD', key, members[i + 1], members[i]) end
end

-- The step `check` reads only the keys' types, and no value.
repeat
  local scanned = redis.call('SCAN', cursor, 'COUNT', step == 'check' and 5000 or 1)
  cursor = scanned[1]
  for _, key in ipairs(scanned[2]) do
    local kind = redis.call('TYPE', key).ok
    if not exporters[kind] then
      return redis.error_reply('a key of type ' .. kind .. ' cannot be copied')
    end
    if step == 'export' then
      local ttl = redis.call('PTTL', key)
      add('DEL', key) -- SCAN may return a key twice.
      exporters[kind](key)
      if ttl >= 0 then add('PEXPIRE', key, string.format('%d', ttl)) end
    end
  end
until step == 'check' or cursor == '0' or bytes >= BATCH_BYTES
return cjson.encode({cursor = cursor, commands = commands})
