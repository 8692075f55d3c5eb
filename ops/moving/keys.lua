-- Exports and imports all keys except Asynq's queues (queue.lua) as Redis commands, because Redis
-- cannot restore a DUMP from a newer version. All steps are idempotent.
local step, given = ARGV[1], cjson.decode(ARGV[2])

local function digest(key)
  local dump = redis.call('DUMP', key)
  return dump and redis.sha1hex(dump) or ''
end

-- Write a key only if it is missing, or unchanged since its digest was taken. Return
-- the digest of each key that was written.
if step == 'import' then
  local digests = {}
  for i, entry in ipairs(given) do
    digests[i] = ''
    if digest(entry.key) == entry.replaces then
      if entry.replaces ~= '' then redis.call('DEL', entry.key) end
      for _, command in ipairs(entry.commands) do redis.call(unpack(command)) end
      if entry.ttl ~= '-1' then redis.call('PEXPIRE', entry.key, entry.ttl) end
      digests[i] = digest(entry.key)
    end
  end
  return cjson.encode(digests)
end

local function commands_for(key, kind)
  local commands = {}
  local function add(...) commands[#commands + 1] = {...} end
  if kind == 'string' then
    add('SET', key, redis.call('GET', key))
  elseif kind == 'hash' then
    local fields = redis.call('HGETALL', key)
    for i = 1, #fields, 2 do add('HSET', key, fields[i], fields[i + 1]) end
  elseif kind == 'set' then
    for _, member in ipairs(redis.call('SMEMBERS', key)) do add('SADD', key, member) end
  elseif kind == 'list' then
    for _, item in ipairs(redis.call('LRANGE', key, 0, -1)) do add('RPUSH', key, item) end
  elseif kind == 'zset' then
    local members = redis.call('ZRANGE', key, 0, -1, 'WITHSCORES')
    for i = 1, #members, 2 do add('ZADD', key, members[i + 1], members[i]) end
  elseif kind == 'stream' then
    for _, entry in ipairs(redis.call('XRANGE', key, '-', '+')) do
      add('XADD', key, entry[1], unpack(entry[2]))
    end
    for _, fields in ipairs(redis.call('XINFO', 'GROUPS', key)) do
      local group = {}
      for i = 1, #fields, 2 do group[fields[i]] = fields[i + 1] end
      add('XGROUP', 'CREATE', key, group['name'], group['last-delivered-id'], 'MKSTREAM')
    end
  end
  return commands
end

local scanned, entries = redis.call('SCAN', given.cursor, 'COUNT', 5000), {}
for _, key in ipairs(scanned[2]) do
  if not key:find('^asynq:') or key:find('}:processed') or key:find('}:failed') then
    local kind, ttl = redis.call('TYPE', key).ok, string.format('%d', redis.call('PTTL', key))
    local entry = {key = key, kind = kind, ttl = ttl}
    if step == 'digests' then entry.digest = digest(key) else entry.commands = commands_for(key, kind) end
    entries[#entries + 1] = entry
  end
end
return cjson.encode({cursor = scanned[1], entries = entries})
