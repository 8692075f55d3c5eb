-- Exports and imports Asynq's tasks (github.com/hibiken/asynq, internal/base) as Redis commands,
-- because Redis cannot restore a DUMP from a newer version. Each step is idempotent.
local step, commands = ARGV[1], cjson.decode(ARGV[2])
local function add(...) commands[#commands + 1] = {...} end

if step == 'import' then
  for _, command in ipairs(commands) do redis.call(unpack(command)) end
  return '{}'
elseif step == 'forget' then
  for _, command in ipairs(commands) do
    local name, key = command[1], command[2]
    if name == 'LREM' then redis.call(unpack(command))
    elseif name == 'ZADD' then redis.call('ZREM', key, command[4])
    elseif name ~= 'RPUSH' and key ~= 'asynq:queues' then redis.call('DEL', key) end
  end
  return '{}'
elseif step == 'count' then
  return cjson.encode({#redis.call('KEYS', 'asynq:{*}:t:*')})
end

local queues = {} -- Derived from key names: asynq:queues is missing after a restart without data.
for _, key in ipairs(redis.call('KEYS', 'asynq:{*')) do
  local kind, before = redis.call('TYPE', key).ok, #commands
  if kind == 'hash' then
    add('HSET', key, unpack(redis.call('HGETALL', key)))
  elseif kind == 'set' then
    add('SADD', key, unpack(redis.call('SMEMBERS', key)))
  elseif kind == 'list' then
    for _, id in ipairs(redis.call('LRANGE', key, 0, -1)) do
      add('LREM', key, '0', id)
      add('RPUSH', key, id)
    end
  elseif kind == 'zset' then
    local found = redis.call('ZRANGE', key, 0, -1, 'WITHSCORES')
    for i = 1, #found, 2 do add('ZADD', key, found[i + 1], found[i]) end
  elseif key:find('}:unique:') then
    add('SET', key, redis.call('GET', key), 'PX', tostring(math.max(1, redis.call('PTTL', key))))
  elseif key:find('}:paused$') then
    add('SET', key, redis.call('GET', key))
  end
  if #commands > before then queues[key:match('{(.-)}')] = true end
end
for queue in pairs(queues) do add('SADD', 'asynq:queues', queue) end
return cjson.encode(commands)
