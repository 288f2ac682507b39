-- work.lua - the requests that bench.py lets wrk send:
--
--   wrk ... -s work.lua URL -- <server> <call> <token> [<bytes of a value>]
--
-- call: get, set, cache/get, cache/set, atomic/add, or queue: a push and a pop in turn, of one queue.
-- job: a push, a pop and an ack in turn, of that queue, which must have a lease.
-- keyed-job: the same, with ORDER_KEYS order keys in turn.
-- traced-job: as job, with a traceparent.
-- Also batchget of 100 keys, batchset, the transactions and publishes below, or mixed: two-workers
-- and a set in turn.
-- Keys are chosen at random from KEYS; values are 64 bytes unless told. etcd takes the same keys and values in
-- base64 over its HTTP/JSON gateway.

local KEYS = 10000
local BATCH = 10
local ORDER_KEYS = 1000
local prepared = {}
local count = 0

local alphabet = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/"

local function base64(text)
    local out = {}
    for i = 1, #text, 3 do
        local a, b, c = text:byte(i, i + 2)
        local n = a * 65536 + (b or 0) * 256 + (c or 0)
        for shift = 18, 0, -6 do
            local digit = math.floor(n / 2 ^ shift) % 64
            out[#out + 1] = alphabet:sub(digit + 1, digit + 1)
        end
        if not c then out[#out] = "=" end
        if not b then out[#out - 1] = "=" end
    end
    return table.concat(out)
end

local posted = {
    ["set"] = '{"key":"%s","value":"%s"}',
    ["cache/set"] = '{"key":"%s","value":"%s","ttl":600}',
    ["atomic/add"] = '{"key":"%s","delta":1}',
    ["queue/push"] = '{"key":"queue","value":"%2$s"}',
    ["queue/pop"] = '{"key":"queue"}',
}

local ITEM = '{"key":"$key","value":"$value"}'
local SET = '{"call":"/set","key":"$key","value":"$value"}'
local CACHE_SET = '{"call":"/cache/set","key":"$key","value":"$value","ttl":600}'
local PUBLISH = '{"call":"/events","topic":"bench","data":"$value"}'
local FAILING = '{"call":"/cache/cas","key":"$key","old_value":"never","new_value":"$value"}'
local PUSH = '{"call":"/queue/push","key":"group$n","value":"$value"}'

-- Repeats an item BATCH times, each with a key or number of its own.
local function batch(item)
    local items = {}
    for n = 1, BATCH do
        items[n] = item:gsub("%$key", "$key." .. n):gsub("%$n", n)
    end
    return table.concat(items, ",")
end

local function transaction(...)
    return {path = "transaction", body = '{"do":[' .. table.concat({...}, ",") .. ']}'}
end

local combined = {
    ["batchset"] = {path = "batchset", body = '{"items":[' .. batch(ITEM) .. ']}'},
    ["one-worker"] = transaction(batch(SET)),
    ["two-workers"] = transaction(SET, CACHE_SET),
    ["three-workers"] = transaction(SET, CACHE_SET, PUBLISH),
    ["refused"] = transaction(SET, FAILING),
    ["pushes"] = transaction(batch(PUSH)),
    ["publish"] = {path = "events", body = '{"topic":"plain","data":"$value"}'},
    ["publish-grouped"] = {path = "events", body = '{"topic":"grouped","data":"$value"}'},
}

local function random_key()
    return string.format("bench%06d", math.random(0, KEYS - 1))
end

local function batchget(headers)
    local keys = {}
    for n = 1, 100 do
        keys[n] = random_key()
    end
    local body = '{"keys":["' .. table.concat(keys, '","') .. '"]}'
    return wrk.format("POST", "/db/api/v1/batchget", headers, body)
end

-- Sends an ack for each pop. Only this load defines `response`, because it makes wrk slower.
local function acknowledge_pops(headers)
    local ids, push_or_pop = {}, request
    function response(_, _, body)
        ids[#ids + 1] = body:match('"id":("[^"]+")')
    end
    function request()
        local id = table.remove(ids)
        if not id then return push_or_pop() end
        local body = '{"key":"queue","id":' .. id .. '}'
        return wrk.format("POST", "/db/api/v1/queue/ack", headers, body)
    end
end

local function insi(call, key, value, headers, i)
    if call == "batchget" then
        return batchget(headers)
    elseif call == "keyed-job" and i % 2 == 1 then
        local body = '{"key":"queue","value":"%s","order_key":"%d"}'
        return wrk.format("POST", "/db/api/v1/queue/push", headers,
                          body:format(value, (i - 1) / 2 % ORDER_KEYS))
    elseif call == "traced-job" and i % 2 == 1 then
        local body = '{"key":"queue","value":"%s","headers":{"traceparent":"00-%032x-%016x-01"}}'
        return wrk.format("POST", "/db/api/v1/queue/push", headers, body:format(value, i, i))
    elseif call == "queue" or call:match("job$") then
        call = i % 2 == 1 and "queue/push" or "queue/pop"
    elseif call == "mixed" then
        call = i % 2 == 1 and "two-workers" or "set"
    end
    if combined[call] then
        local body = combined[call].body:gsub("%$(%a+)", {key = key, value = value})
        return wrk.format("POST", "/db/api/v1/" .. combined[call].path, headers, body)
    end
    if call == "get" or call == "cache/get" then
        return wrk.format("GET", "/db/api/v1/" .. call .. "?key=" .. key, headers)
    end
    local body = posted[call]:gsub("%%2%$s", value):gsub("%%s", key, 1):gsub("%%s", value, 1)
    return wrk.format("POST", "/db/api/v1/" .. call, headers, body)
end

local function etcd(call, key, value)
    if call == "get" then
        return wrk.format("POST", "/v3/kv/range", {}, '{"key":"' .. base64(key) .. '"}')
    end
    return wrk.format("POST", "/v3/kv/put", {},
                      '{"key":"' .. base64(key) .. '","value":"' .. base64(value) .. '"}')
end

function init(args)
    local server, call, token = args[1], args[2], args[3]
    local headers = {["Authorization"] = "Bearer " .. (token or "")}
    local filler = string.rep("v", math.max(0, (tonumber(args[4]) or 64) - 64))
    math.randomseed(os.time())
    for i = 1, KEYS do
        local key = random_key()
        local value = string.format("%064d", i) .. filler
        prepared[i] = server == "etcd" and etcd(call, key, value) or insi(call, key, value, headers, i)
    end
    if call:match("job$") then acknowledge_pops(headers) end
end

function request()
    count = count % KEYS + 1
    return prepared[count]
end
