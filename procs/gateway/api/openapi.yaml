# The OpenAPI document that /openapi.json serves. A new call needs one block under `paths`, and a
# line under /transaction if it can be a part of one. tests/system/api/test_openapi.py compares this
# file with routes.c, the reference and earlier releases. What you add needs an `x-since`.
# After a change, `make docs-tables` updates the tables of the reference.
#
# The build converts it to JSON (packaging/openapi_json.c), and on the way:
#   - moves each schema that has a `title` to `components`, under that name,
#   - turns each alias of a component into a `$ref`,
#   - makes the fields beside an `allOf` its last part, which generators understand better,
#   - opens each object of a response to further fields, or generated clients would refuse those,
#   - marks each optional list of a request as `x-nullable`, or they would send it as `[]`,
#   - fills in the release, and the `mapping` of each discriminator,
#   - removes `x-templates`.
openapi: 3.1.0
info:
  title: INSI
  version: filled in by the build
  summary: Values, cache, counters, locks, queues, events and blobs, and transactions over them
  description: |
    Every node of a cluster answers every call. The manual (`docs/reference`) has the guarantees.

    - Times are in seconds, with fractions. Limits of text count **bytes** of UTF-8, so a string
      within its `maxLength` may still be too long. Settings such as `limits.maxValue` are those of
      the node.
    - To retry a write safely, send an `Idempotency-Key` with it.
    - Responses may get more fields in later releases. The server refuses fields and parameters
      that it does not know.
    - `x-since` marks the calls, parameters and fields that 1.3.0 lacks.
    - A GET that only reads also answers HEAD, except for streams, backups and the log.
    - An unknown path gets 404 NOT_FOUND with the reason `path`, and a wrong method 405
      METHOD_NOT_ALLOWED.
servers:
  - url: /db/api/v1
tags:
  - {name: values, description: Durable strings or bytes under a key}
  - {name: cache, description: Values that expire}
  - {name: counters, description: Durable 64-bit integers that are never below 0}
  - {name: locks, description: Locks and semaphores with a time to live and a fence}
  - {name: queues, description: 'Queues, and jobs with leases'}
  - {name: events, description: Publishing and subscribing}
  - {name: watching, description: The changes of keys}
  - {name: transactions, description: Several calls in one request}
  - {name: blobs, description: Files under a key}
  - {name: keys, description: 'API keys, their aliases, and the limits of scopes'}
  - {name: cluster, description: Members and backups}
  - {name: node, description: 'Health, metrics, and what a node serves to people'}
  - {name: compatibility, description: Calls for clients of the Go INSI}

components:
  securitySchemes:
    token:
      type: http
      scheme: bearer
      description: >-
        An API key, a short-lived token, or the root token. Each call lists what it needs: the
        rights `read`, `write`, `publish` and `subscribe`, `api_key` (an API key or an alias),
        `main_key` (an API key that is not an alias), or `root`.
    queryToken:
      type: apiKey
      in: query
      name: token
      description: >-
        The same token, for a WebSocket, an EventSource or an image in a browser. Blobs take it
        since 0.4.0, but not the root token.

  schemas:
    Key: &Key
      description: 1 to 480 bytes of UTF-8 without NUL.
      type: string
      minLength: 1
      maxLength: 480
      pattern: '^[^\x00]*$'
    Prefix: &Prefix
      <<: *Key
      description: The beginning of keys. An empty one stands for all keys.
      minLength: 0
    Value: &Value
      description: Text or base64, for up to `limits.maxValue` bytes (4 MiB by default).
      type: string
    Encoding: &Encoding
      description: >-
        `base64` if the values beside it are in padded base64. A response has it exactly if its
        value is not UTF-8.
      type: string
      enum: [base64]
    Kind: &Kind {type: string, enum: [values, atomics, cache], default: values}
    ReadMode: &ReadMode {type: string, enum: [linearizable, stale], default: linearizable}
    Count: &Count {type: integer, format: int64, minimum: 0}
    Index: &Index {<<: *Count, description: A place in the log. It grows with every write.}
    Fence: &Fence
      {<<: *Count, minimum: 1, description: Names one acquisition. It grows with each one.}
    WholeNumber: &WholeNumber
      description: A 64-bit integer, as a number or as a string of its digits.
      oneOf:
        - {type: integer, format: int64}
        - &digits {type: string, pattern: '^-?(0|[1-9][0-9]{0,18})$'}
    Seconds: &Seconds {type: number, format: double, minimum: 0}
    Wait: &Wait
      <<: *Seconds
      maximum: 60
      default: 0
      description: How long the call may wait. It must be 0 in a transaction.
    Delay: &Delay
      {<<: *Seconds, maximum: 2592000, description: Until the item can be popped.}
    Lease: &Lease
      <<: *Seconds
      maximum: 86400
      description: >-
        How long a pop reserves an item for its consumer. A queue's lease applies to pops that name
        none. With 0, a pop deletes the item at once.
    Duration: &Duration {type: number, format: double, exclusiveMinimum: 0}
    CacheTtl: &CacheTtl
      <<: *Duration
      description: Up to `cache.maxTTL`. The default is `cache.defaultTTL`.
    Evict: &Evict
      type: boolean
      default: false
      description: The cache entry may vanish before its time, when another write needs its space.
    FollowUp: &FollowUp
      type: boolean
      default: false
      description: Marks the write as a consumer's, which may exceed the limits of memory.
    LockTtl: &LockTtl
      {<<: *Duration, maximum: 86400, default: 30, description: The time to live of the lock.}
    Exact: &Exact
      type: boolean
      description: Refuse a sum below 0 instead of storing 0. It is on by default in a transaction.
    LeaseId: &LeaseId
      {type: string, pattern: '^[0-9]+-[0-9]+-[0-9]+$', description: Names one attempt at an item.}
    Job: &Job
      description: Names an item for its whole life.
      type: string
      pattern: '^[0-9a-z]{1,80}$'
    Priority: &Priority
      {type: integer, minimum: -9, maximum: 9, description: A higher one is popped first.}
    Unique: &Unique
      description: A name of up to 480 bytes, which only one job has until that is handed out.
      type: string
      minLength: 1
      maxLength: 480
    Jobs: &Jobs {type: array, minItems: 1, maxItems: 1000, items: *Job}
    JobState: &JobState {type: string, enum: [ready, leased, delayed, blocked]}
    EntryName: &EntryName
      {type: string, minLength: 1, maxLength: 480, description: A name of up to 480 bytes.}
    EntryValue: &EntryValue
      {type: string, description: 'One JSON value as text, nested at most 31 deep.',
       example: '{"number":7}'}
    JournalEntry: &JournalEntry
      description: Has either `step` or `signal`. Only a signal may have `unique` and `start`.
      type: object
      required: [value]
      properties: &journal_entry
        step: *EntryName
        signal: *EntryName
        unique: *EntryName
        value: *EntryValue
        start: {type: boolean, x-since: 2.0.0, description: It must not end unread with its job.}
    Journal: &Journal
      {type: array, maxItems: 55000, items: *JournalEntry,
       description: 'The finished steps and the signals of a job, in the order of their arrival.'}
    JobHeaders: &JobHeaders
      type: object
      maxProperties: 32
      propertyNames: {minLength: 1, maxLength: 128, pattern: '^[^\x00]*$'}
      additionalProperties: {type: string}
      description: >-
        Texts that stay with a job, such as the context of a trace. Names and values have up to
        8 KiB together.
    OrderKey: &OrderKey
      type: string
      minLength: 1
      maxLength: 480
      description: A queue hands out the jobs with one order key one at a time, oldest first.
    FairKey: &FairKey
      type: string
      minLength: 1
      maxLength: 480
      x-since: 2.0.0
      description: A pop gets a job of the fair key that has the fewest leases.
    BatchName: &BatchName
      {<<: *Key, description: The batch that the job is a part of.}
    Position: &Position
      {type: string, pattern: '^[0-9]+(-[0-9]+)?$', description: The index or position of an event.}
    ApiKeyId: &ApiKeyId {type: string, pattern: '^key_[0-9a-fA-F]{24}$'}
    ApiKeyOrId: &ApiKeyOrId {type: string, minLength: 1}
    Scope: &Scope {type: string, pattern: '^[0-9a-fA-F]{32}$'}
    ScopeOrKeyId: &ScopeOrKeyId
      description: A scope, or the id of one of its API keys.
      type: string
      pattern: '^([0-9a-fA-F]{32}|key_[0-9a-fA-F]{24})$'
    Right: &Right {type: string, enum: [read, write, publish, subscribe]}
    NodeId: &NodeId {type: string, minLength: 1, maxLength: 63}
    RaftAddress: &RaftAddress
      {type: string, minLength: 1, maxLength: 271, description: 'host:port of a `raftBinding`.'}

    Keyed: &Keyed {type: object, required: [key], properties: {key: *Key}}
    Item: &Item
      type: object
      required: [key, value]
      properties: {key: *Key, value: *Value, encoding: *Encoding}
    Indexed: &Indexed
      type: object
      required: [index]
      properties:
        index: *Index
        cancelled: &cancelled  # a schema of its own would change a return type of generated clients
          type: boolean
          description: >-
            Only for `/queue/batch/cancel`: whether the batch is now cancelled. If not, it had ended
            before.
    Done:  # nothing refers to it, but generated clients have its name
      type: object
      properties: &done
        lost: {type: array, items: *LeaseId, description: Those `ids` that failed.}
    Page: &Page
      type: object
      required: [data]
      properties:
        next: {type: string, description: Present exactly if more follows. Send it as `after`.}

    LockCondition: &LockCondition
      description: The write happens only while this fence holds this lock.
      type: object
      properties: {lock: *Key, fence: *Fence}
      dependentRequired: {lock: [fence], fence: [lock]}
    CacheConditions: &CacheConditions
      allOf: [*LockCondition]
      properties:
        exists: &if_exists {type: boolean, description: 'The key must exist, or must not.'}
        old_value: &if_value {type: string, description: The key must have this value.}
        encoding: *Encoding
    ValueConditions: &ValueConditions
      allOf: [*CacheConditions]
      properties:
        index: &if_index
          {<<: *Count, minimum: 1, description: The key must have been last written at this index.}
    CounterConditions: &CounterConditions
      allOf: [*LockCondition]
      properties: {exists: *if_exists, old_value: *WholeNumber, index: *if_index}

    Error: &Error
      type: object
      required: [error_type, message]
      properties:
        error_type: {type: string, description: For programs. Each response lists its types.}
        message: {type: string, description: For people. It may change.}
        reason: {type: string, description: 'The cause, if the type has several.'}
        call: {<<: *Count, description: 'The refused call of a transaction, counted from 0.'}
        index: {<<: *Count, description: The state in which `/get` found nothing.}
        owner: {type: string, description: A holder of the lock.}
        ttl: {<<: *Seconds, description: The time that this holder has left.}
        max_ttl: {<<: *Seconds, description: The limit of a TTL_TOO_LONG.}
        unknown_field: &unknown {type: string, description: The call lacks it.}
        unknown_parameter: *unknown
        suggestion: {type: string, description: A similar name that the call has.}

  parameters:
    IdempotencyKey: &IdempotencyKey
      name: Idempotency-Key
      in: header
      description: >-
        A new one for each write, such as a UUID. For ten minutes, the same request with the same
        key gets the first response, at any node.
      schema: {type: string, minLength: 1, maxLength: 128, pattern: '^[ -~]*$'}
    IdempotencySlot: &IdempotencySlot
      name: Idempotency-Slot
      in: header
      description: >-
        `<name>:<number>`, besides `Idempotency-Key`. The cluster then remembers only the last write
        of this slot, and refuses lower numbers. The name is random, and each write has a higher
        number, up to 2^53.
      schema: {type: string, pattern: '^[A-Za-z0-9]{16,64}:[0-9]{1,16}$'}
    IdempotencyEnds: &IdempotencyEnds
      name: Idempotency-Ends
      in: header
      x-since: 2.0.0
      description: >-
        Up to 16 writes that were given up, as `<path> <name>:<number>` and separated by commas.
        From this write on, which needs a slot, their delayed copies are refused. With a final
        `more`, the request only ends them, and gets 409 SKIPPED.
      schema:
        type: string
        pattern: '^/[a-z/]+ [A-Za-z0-9]{16,64}:[0-9]{1,16}(,.+)?$'
    IfMatch: &IfMatch
      name: If-Match
      in: header
      description: The key must have one of these ETags, such as `"41"`. `*` matches any.
      schema: {type: string}
    IfNoneMatch: &IfNoneMatch
      name: If-None-Match
      in: header
      description: The key must have none of these ETags. With `*` it must not exist.
      schema: {type: string}
    Range: &Range
      name: Range
      in: header
      description: '`bytes=100-199`, `bytes=100-` or `bytes=-100`.'
      schema: {type: string}
    IfRange: &IfRange
      name: If-Range
      in: header
      description: Send the whole blob instead of the range, unless it has this ETag.
      schema: {type: string}
    ContentDigest: &ContentDigest
      name: Content-Digest
      in: header
      description: '`sha-256=:<base64>:` (RFC 9530). A body with another digest gets 400.'
      schema: {type: string}
    ContentMd5: &ContentMd5
      name: Content-MD5
      in: header
      description: The MD5 of the body in base64. A body with another digest gets 400.
      schema: {type: string}
    KeptDisposition: &KeptDisposition
      name: Content-Disposition
      in: header
      description: &kept The blob keeps it, and downloads return it.
      schema: &blob_header {type: string, maxLength: 255, pattern: '^[^\x00-\x1f\x7f]*$'}
    KeptCacheControl: &KeptCacheControl
      {name: Cache-Control, in: header, description: *kept, schema: *blob_header}
    LastEventId: &LastEventId
      name: Last-Event-ID
      in: header
      description: The last `id:` of a stream. It takes precedence over `after`.
      schema: {type: string}
    Consistency: &Consistency
      name: consistency
      in: query
      description: With `stale` the node answers from its own state, also without a leader.
      schema: *ReadMode
    Raw: &Raw
      name: raw
      in: query
      description: Return the bytes of the value as the body, and the other fields as headers.
      schema: {type: boolean}
    KeyInQuery: &KeyInQuery {name: key, in: query, required: true, schema: *Key}
    PagePrefix: &PagePrefix
      name: prefix
      in: query
      description: Only keys that begin with this. An empty prefix stands for all keys.
      schema: *Prefix
    PageLimit: &PageLimit
      name: limit
      in: query
      description: How many items a page may have.
      schema: &page_limit {type: integer, minimum: 1, maximum: 1000, default: 100}
    PageAfter: &PageAfter
      name: after
      in: query
      schema: {<<: *Prefix, description: Start after this key. It need not exist.}
    PageOffset: &PageOffset
      name: offset
      in: query
      description: Skip this many keys. Not together with `after`.
      schema: {type: integer, minimum: 0, maximum: 1000000}
    PageValues: &PageValues
      name: values
      in: query
      description: List objects with `key` and `value` instead of keys.
      schema: {type: boolean, default: false}
    RangeLimit: &RangeLimit
      name: limit
      in: query
      description: How many keys a page may have.
      schema: {<<: *page_limit, maximum: 10000}
    RangeFrom: &RangeFrom
      name: from
      in: query
      schema: {<<: *Prefix, description: Only this key and those above it. It need not exist.}
    RangeTo: &RangeTo
      name: to
      in: query
      schema: {<<: *Prefix, description: Only keys below this one. It need not exist.}
    RangeReverse: &RangeReverse
      name: reverse
      in: query
      description: Begin with the highest key. `after` then continues below its key.
      schema: {type: boolean, default: false}
    RangeDetails: &RangeDetails
      name: details
      in: query
      description: >-
        List objects with `key`, the `index` of its last write, and the size of its value in
        `bytes`. A cache entry has `ttl` in place of `index`, and a counter has no `bytes`.
      schema: {type: boolean, default: false}
    Topics: &Topics
      name: topic
      in: query
      required: true
      description: A whole topic, or a prefix followed by `*`. Since 0.8.0 it may come 16 times.
      schema: {type: string, minLength: 1, maxLength: 481}
    AfterEvent: &AfterEvent {name: after, in: query, description: Resume here., schema: *Position}
    Ping: &Ping
      name: ping
      in: query
      description: Seconds between two pings, if less than `sessions.pingInterval`.
      schema: {<<: *Seconds, minimum: 1}
    Rewind: &Rewind
      name: rewind
      in: query
      description: >-
        If `after` is ahead of the log, send a gap with `rewound` and then new events. It is on by
        default, except with `consistency=stale`.
      schema: {type: boolean}

  headers:
    PreferenceApplied: &PreferenceApplied
      description: Sent if the request has a header `Prefer`.
      schema: {type: string, enum: [handling=strict]}
    IdempotencyReplayed: &IdempotencyReplayed
      description: This is the response to an earlier request with the same `Idempotency-Key`.
      schema: {type: string, enum: ['true']}
    InsiLevel: &InsiLevel
      description: The cluster's level, if the request has an `Idempotency-Key` or is a pipeline.
      schema: {type: integer}
    ETag: &ETag
      description: The index of the blob's PUT, in quotes.
      required: true
      schema: {type: string, pattern: '^"[0-9]+"$'}
    ContentRange: &ContentRange {required: true, schema: {type: string}}
    ContentDisposition: &ContentDisposition
      {description: That of the PUT., schema: {type: string}}
    CacheControl: &CacheControl
      description: That of the PUT, or else `private, no-cache`.
      required: true
      schema: {type: string}
    PingInterval: &PingInterval
      description: >-
        Seconds between two pings. It is missing if the response only tells an EventSource to retry.
      schema: *Seconds

  responses:
    Written: &Written
      description: The write is on the disks of a majority, and applied.
      headers: &write_headers
        {Idempotency-Replayed: *IdempotencyReplayed, Insi-Level: *InsiLevel,
         Preference-Applied: *PreferenceApplied}
      content: {application/json: {schema: *Indexed}}
    Ok: &Ok
      description: Success.
      headers: &read_headers {Preference-Applied: *PreferenceApplied}
      content:
        application/json:
          schema: &Status
            title: Status
            type: object
            required: [status]
            properties: {status: {title: OkStatus, type: string, enum: [ok]}}
    WrittenWithoutKey: &WrittenWithoutKey {<<: *Written, headers: *read_headers}

    BadRequest: &BadRequest
      description: The request is malformed, or beyond a limit.
      content: {application/json: {schema: {title: BadRequestError, allOf: [*Error], properties: {
        error_type:
          {enum: [BAD_REQUEST, KEY_TOO_LONG, VALUE_TOO_LARGE, TTL_TOO_LONG, BATCH_TOO_LARGE]}}}}}
    Unauthorized: &Unauthorized
      description: The token is missing or unknown.
      headers: {WWW-Authenticate: {required: true, schema: {type: string}}}
      content: {application/json: {schema: {title: UnauthorizedError, allOf: [*Error], properties: {
        error_type: {enum: [AUTHENTICATION_FAILED]}}}}}
    Forbidden: &Forbidden
      description: The token lacks the right or the prefix, or the origin may not open a WebSocket.
      content: {application/json: {schema: {title: ForbiddenError, allOf: [*Error], properties: {
        error_type: {enum: [FORBIDDEN]}}}}}
    NotFound: &NotFound
      description: What the request names does not exist. With the reason `path`, the call does not.
      content: {application/json: {schema: {title: NotFoundError, allOf: [*Error], properties: {
        error_type: {enum: [NOT_FOUND]}, reason: {enum: [key, path]}}}}}
    NoApiKey: &NoApiKey
      description: The API key does not exist.
      content: {application/json: {schema: {title: NoApiKeyError, allOf: [*Error], properties: {
        error_type: {enum: [API_KEY_NOT_FOUND, NOT_FOUND]}}}}}
    NoQueue: &NoQueue
      description: The queue does not exist.
      content: {application/json: {schema: {title: NoQueueError, allOf: [*Error], properties: {
        error_type: {enum: [QUEUE_NOT_FOUND]}}}}}
    NoItem: &NoItem
      description: The queue does not exist, or has no item for this call.
      content: {application/json: {schema: {title: NoItemError, allOf: [*Error], properties: {
        error_type: {enum: [QUEUE_NOT_FOUND, QUEUE_EMPTY]},
        reason: {enum: [paused, max_leased, blocked, expiring, rate_limit, fair_limit]}}}}}
    Exists: &Exists
      description: The key exists. For API keys, the scope has other keys or the key 100 aliases.
      content: {application/json: {schema: {title: ExistsError, allOf: [*Error], properties: {
        error_type: {enum: [CONFLICT]}, reason: {enum: [exists]}}}}}
    Differs: &Differs
      description: The key does not have `old_value`.
      content: {application/json: {schema: {title: DiffersError, allOf: [*Error], properties: {
        error_type: {enum: [CONFLICT]}, reason: {enum: [missing, differs]}}}}}
    Unmet: &Unmet
      description: A condition does not hold.
      content: {application/json: {schema: {title: UnmetError, allOf: [*Error], properties: {
        error_type: {enum: [CONFLICT, LOCK_LOST]}, reason: {enum: [exists, missing, differs]}}}}}
    NoSum: &NoSum
      description: A condition fails, the value is not an integer, or the sum is out of range.
      content: {application/json: {schema: {title: NoSumError, allOf: [*Error], properties: {
        error_type: {enum: [CONFLICT, LOCK_LOST, NOT_A_NUMBER, OVERFLOW]},
        reason: {enum: [exists, missing, differs, below_zero]}}}}}
    LockLost: &LockLost
      description: The lock was released, or its time to live is over.
      content: {application/json: {schema: {title: LockLostError, allOf: [*Error], properties: {
        error_type: {enum: [LOCK_LOST]}}}}}
    LeaseLost: &LeaseLost
      description: The item was acknowledged, handed out again, moved or removed.
      content: {application/json: {schema: {title: LeaseLostError, allOf: [*Error], properties: {
        error_type: {enum: [LEASE_LOST]}}}}}
    Unchangeable: &Unchangeable
      description: The cluster cannot be changed in this way now.
      content: {application/json: {schema: {title: UnchangeableError, allOf: [*Error], properties: {
        error_type: {enum: [CONFLICT]}, reason: {enum: [cluster]}}}}}
    WrongTag: &WrongTag
      description: The key does not meet `If-Match` or `If-None-Match`.
      content: {application/json: {schema: {title: WrongTagError, allOf: [*Error], properties: {
        error_type: {enum: [PRECONDITION_FAILED]}}}}}
    TooLarge: &TooLarge
      description: >-
        The body is larger than `limits.maxBody` (8 MiB by default) or `limits.maxBlob`, or a
        transaction or `/batchget` touches too much data.
      content: {application/json: {schema: {title: TooLargeError, allOf: [*Error], properties: {
        error_type: {enum: [PAYLOAD_TOO_LARGE]}}}}}
    BadRange: &BadRange
      description: The range is outside the blob.
      headers: {Content-Range: *ContentRange}
      content: {application/json: {schema: {title: BadRangeError, allOf: [*Error], properties: {
        error_type: {enum: [RANGE_NOT_SATISFIABLE]}}}}}
    KeyReused: &KeyReused
      description: >-
        The same `Idempotency-Key` came with another body, or the `Idempotency-Slot` has had another
        write with this number or a higher one. This request wrote nothing.
      content: {application/json: {schema: {title: KeyReusedError, allOf: [*Error], properties: {
        error_type: {enum: [KEY_REUSED]}}}}}
    NoWebSocket: &NoWebSocket
      description: The request is not for a WebSocket of version 13 over HTTP/1.1.
      content: {application/json: {schema: {title: NoWebSocketError, allOf: [*Error], properties: {
        error_type: {enum: [UPGRADE_REQUIRED]}}}}}
    RateLimited: &RateLimited
      description: Too many requests. Nothing was done.
      headers: {Retry-After: {description: Seconds to wait., required: true, schema: *Count}}
      content: {application/json: {schema: {title: RateLimitedError, allOf: [*Error], properties: {
        error_type: {enum: [RATE_LIMITED]}}}}}
    Internal: &Internal
      description: The node has a fault. See its log.
      content: {application/json: {schema: {title: InternalError, allOf: [*Error], properties: {
        error_type: {enum: [INTERNAL]}}}}}
    Unavailable: &Unavailable
      description: >-
        Try again, here or at another node. After OUTCOME_UNKNOWN the write may have happened;
        after the others it has not.
      content: {application/json: {schema: {title: UnavailableError, allOf: [*Error], properties: {
        error_type: {enum: [NO_LEADER, OUTCOME_UNKNOWN, UPGRADE_PENDING, TOO_MANY_SESSIONS]}}}}}
    Full: &Full
      description: The scope, a queue or a node has reached its limit. Nothing was written.
      content: {application/json: {schema: {title: FullError, allOf: [*Error], properties: {
        error_type: {enum: [QUOTA_EXCEEDED, STORAGE_FULL]}, reason: {enum: [max_length]}}}}}

x-templates:
  # Operations. A call of another shape or release replaces `parameters`, `security` or `x-since`.
  - &read
    {security: [token: [read]], parameters: [*KeyInQuery, *Consistency]}
  - &list
    <<: *read
    parameters: [*PagePrefix, *PageLimit, *PageAfter, *PageOffset, *Consistency]
  - &list_with_values
    <<: *read
    parameters:
      [*PagePrefix, *RangeFrom, *RangeTo, *RangeReverse, *RangeLimit, *PageAfter, *PageOffset,
       *PageValues, *RangeDetails, *Consistency]
  - &write {security: [token: [write]],
            parameters: [*IdempotencyKey, *IdempotencySlot, *IdempotencyEnds]}
  - &write_with_tags
    <<: *write
    parameters: [*IdempotencyKey, *IdempotencySlot, *IdempotencyEnds, *IfMatch,
                 *IfNoneMatch]
  - &admin {security: [token: [root]], parameters: []}
  - &public {security: [], parameters: []}
  # Bodies.
  - &key_body {required: true, content: {application/json: {schema: *Keyed}}}
  - &bytes {type: string, format: binary}
  # Responses.
  - &found {description: Success., headers: *read_headers}
  - &applied {description: The write was applied., headers: *write_headers}
  - &errors
    {'400': *BadRequest, '401': *Unauthorized, '403': *Forbidden, '429': *RateLimited,
     '500': *Internal, '503': *Unavailable}
  - &post_errors {<<: *errors, '413': *TooLarge}
  - &unkeyed_results {<<: *post_errors, '200': *WrittenWithoutKey, '507': *Full}
  - &write_results {<<: *unkeyed_results, '200': *Written, '422': *KeyReused}
  # A call of a transaction.
  - &call {type: object, required: [call]}

paths:
  # ---- values ----------------------------------------------------------------------------------
  /get:
    get:
      <<: *read
      operationId: getValue
      tags: [values]
      summary: Get a value, or wait for its change
      parameters:
        - *KeyInQuery
        - name: after
          in: query
          description: With `wait`, answer when the key was set or deleted after this index.
          schema: *Index
        - {name: wait, in: query, schema: *Wait}
        - *Consistency
        - *Raw
      responses:
        <<: *errors
        '200':
          <<: *found
          headers:
            <<: *read_headers
            Insi-Index: {description: 'With `raw`: the `index`.', schema: *Index}
          content:
            application/json:
              example: {data: 3 apples, index: 6}
              schema:
                title: StoredValue
                type: object
                required: [data, index]
                properties: {data: *Value, encoding: *Encoding, index: *Index}
            application/octet-stream: {schema: *bytes}
        '404': *NotFound
  /iterate/prefix:
    get:
      <<: *list_with_values
      operationId: listValues
      tags: [values]
      summary: List keys in byte order
      responses: &key_page
        <<: *errors
        '200':
          <<: *found
          content:
            application/json:
              example: {data: [p1, p2], next: p2}
              schema:
                title: ValuePage
                allOf: [*Page]
                properties:
                  data:
                    type: array
                    items:
                      oneOf:
                        - *Key
                        - title: ListedValue
                          type: object
                          required: [key]
                          properties:
                            key: *Key
                            value: *Value
                            encoding: *Encoding
                            index: {<<: *Count, description: The last write of a value.}
                            ttl: {<<: *Seconds, description: The time that a cache entry has left.}
                            evict: *Evict
                            bytes: {<<: *Count, description: The size of the value.}
  /set:
    post:
      <<: *write_with_tags
      operationId: setValue
      tags: [values]
      summary: Set a value
      requestBody:
        required: true
        content:
          application/json:
            example: {key: 'cart:7', value: 3 apples}
            schema: &Set {title: SetRequest, allOf: [*Item, *ValueConditions]}
      responses: {<<: *write_results, '409': *Unmet, '412': *WrongTag}
  /delete:
    post:
      <<: *write_with_tags
      operationId: deleteValue
      tags: [values]
      summary: Delete a value, if it exists
      requestBody:
        required: true
        content:
          application/json:
            example: {key: 'cart:7'}
            schema: &Delete {title: DeleteRequest, allOf: [*Keyed, *ValueConditions]}
      responses: {<<: *write_results, '409': *Unmet, '412': *WrongTag}
  /setnx:
    post:
      <<: *write
      operationId: createValue
      tags: [values]
      summary: Set a value unless the key exists
      requestBody: {required: true, content: {application/json: {schema: *Item}}}
      responses: {<<: *write_results, '409': *Exists}
  /cas:
    post:
      <<: *write
      operationId: swapValue
      tags: [values]
      summary: Replace a value if it is the expected one
      requestBody:
        required: true
        content:
          application/json:
            example: {key: plan, old_value: free, new_value: paid}
            schema: &Swap
              title: SwapRequest
              type: object
              required: [key, old_value, new_value]
              properties: {key: *Key, old_value: *Value, new_value: *Value, encoding: *Encoding}
      responses: {<<: *write_results, '409': *Differs}
  /bump:
    post:
      <<: *write
      operationId: bumpValue
      tags: [values]
      summary: Add to the integer that a key holds
      description: A key that does not exist counts as 0.
      requestBody:
        required: true
        content:
          application/json:
            example: {key: visits, value: 1}
            schema: &Bump
              title: BumpRequest
              allOf: [*Keyed, *ValueConditions]
              required: [value]
              properties: {value: *WholeNumber, exact: *Exact}
      responses:
        <<: *write_results
        '200':
          <<: *applied
          content:
            application/json:
              schema:
                title: BumpResponse
                allOf:
                  - *Indexed
                  - &Sum {title: Sum, type: object, required: [value], properties: {value: *digits}}
        '409': *NoSum
  /append:
    post:
      <<: *write
      operationId: appendValue
      tags: [values]
      summary: Add to the end of a value, or create it
      requestBody: {required: true, content: {application/json: {schema: *Set}}}
      responses:
        <<: *write_results
        '200':
          <<: *applied
          content:
            application/json:
              schema:
                title: AppendResponse
                allOf:
                  - *Indexed
                  - title: Appended
                    type: object
                    required: [length]
                    properties: {length: *Count}
        '409': *Unmet
  /batchset:
    post:
      <<: *write
      operationId: setValues
      tags: [values]
      summary: Set several values, all or none
      requestBody:
        required: true
        content:
          application/json:
            example: {items: [{key: a, value: '1'}, {key: b, value: '2'}]}
            schema: &BatchSet
              title: BatchSetRequest
              type: object
              required: [items]
              properties: {items: {type: array, minItems: 1, maxItems: 1000, items: *Item}}
      responses: *write_results
  /batchdelete:
    post:
      <<: *write
      operationId: deleteValues
      tags: [values]
      summary: Delete several values, all or none
      requestBody:
        required: true
        content:
          application/json:
            schema: &BatchDelete
              title: BatchDeleteRequest
              type: object
              required: [keys]
              properties: {keys: {type: array, minItems: 1, maxItems: 1000, items: *Key}}
      responses: *write_results
  /delete/prefix:
    post:
      <<: *write
      operationId: deletePrefix
      tags: [values]
      summary: Delete values, counters or cache entries by prefix
      description: >-
        One call deletes up to 5000 keys. Repeat it while `more` is true, each time with a new
        idempotency key.
      requestBody:
        required: true
        content:
          application/json:
            example: {prefix: 'cart:'}
            schema: &DeletePrefix
              title: DeletePrefixRequest
              type: object
              required: [prefix]
              properties:
                prefix: *Prefix
                of: *Kind
                all: {type: boolean, description: Must be true if `prefix` is empty.}
      responses:
        <<: *write_results
        '200':
          <<: *applied
          content:
            application/json:
              schema:
                title: DeletePrefixResult
                allOf:
                  - *Indexed
                  - title: Deleted
                    type: object
                    required: [deleted, more]
                    properties: {deleted: *Count, more: {type: boolean}}

  # ---- cache -----------------------------------------------------------------------------------
  /cache/get:
    get:
      <<: *read
      operationId: getCacheEntry
      tags: [cache]
      summary: Get an entry, and the time that it has left
      parameters:
        - *KeyInQuery
        - *Consistency
        - name: wait
          in: query
          description: If there is no entry, wait up to this many seconds for one.
          schema: *Wait
        - *Raw
      responses:
        <<: *errors
        '200':
          <<: *found
          headers:
            <<: *read_headers
            Insi-TTL: {description: 'With `raw`: the `ttl`.', schema: *Seconds}
            Insi-Evict:
              description: 'With `raw`: the entry is evictable.'
              schema: {type: string, enum: ['true']}
          content:
            application/json:
              example: {data: ada, ttl: 89.97}
              schema:
                title: CacheEntry
                type: object
                required: [data, ttl]
                properties: {data: *Value, encoding: *Encoding, ttl: *Seconds, evict: *Evict}
            application/octet-stream: {schema: *bytes}
        '404': *NotFound
  /cache/iterate/prefix:
    get:
      <<: *list_with_values
      operationId: listCacheEntries
      tags: [cache]
      summary: List keys in byte order
      responses: *key_page
  /cache/set:
    post:
      <<: *write
      operationId: setCacheEntry
      tags: [cache]
      summary: Set an entry
      requestBody:
        required: true
        content:
          application/json:
            example: {key: 'session:9', value: ada, ttl: 90}
            schema: &CacheSet
              title: CacheSetRequest
              allOf: [*Item, *CacheConditions]
              properties: &cache_options
                {ttl: *CacheTtl, evict: *Evict, follow_up: {<<: *FollowUp, x-since: 2.0.0}}
      responses: {<<: *write_results, '409': *Unmet}
  /cache/delete:
    post:
      <<: *write
      operationId: deleteCacheEntry
      tags: [cache]
      summary: Delete an entry, if it exists
      requestBody:
        required: true
        content:
          application/json:
            schema: &CacheDelete {title: CacheDeleteRequest, allOf: [*Keyed, *CacheConditions]}
      responses: {<<: *write_results, '409': *Unmet}
  /cache/touch:
    post:
      <<: *write
      operationId: touchCacheEntry
      tags: [cache]
      summary: Give an entry a new time to live
      requestBody:
        required: true
        content:
          application/json:
            schema: &CacheTouch
              {title: CacheTouchRequest, allOf: [*Keyed], properties: {ttl: *CacheTtl}}
      responses: {<<: *write_results, '404': *NotFound}
  /cache/setnx:
    post:
      <<: *write
      operationId: createCacheEntry
      tags: [cache]
      summary: Set an entry unless it exists
      requestBody:
        required: true
        content:
          application/json:
            schema: &CacheCreate
              title: CacheCreateRequest
              allOf: [*Item]
              properties: *cache_options
      responses: {<<: *write_results, '409': *Exists}
  /cache/cas:
    post:
      <<: *write
      operationId: swapCacheEntry
      tags: [cache]
      summary: Replace an entry if it is the expected one
      description: The entry keeps `evict`, and without `ttl` its expiry.
      requestBody:
        required: true
        content:
          application/json:
            schema: &CacheSwap
              {title: CacheSwapRequest, allOf: [*Swap], properties: {ttl: *CacheTtl}}
      responses: {<<: *write_results, '409': *Differs}
  /cache/bump:
    post:
      <<: *write
      operationId: bumpCacheEntry
      tags: [cache]
      summary: Add to the integer that an entry holds
      description: A missing entry counts as 0 and gets `ttl`. An existing one keeps its deadline.
      requestBody:
        required: true
        content:
          application/json:
            example: {key: 'rate:ada', value: 1, ttl: 60}
            schema: &CacheBump
              title: CacheBumpRequest
              allOf: [*Keyed, *CacheConditions]
              required: [value]
              properties: {value: *WholeNumber, ttl: *CacheTtl, exact: *Exact}
      responses:
        <<: *write_results
        '200':
          <<: *applied
          content:
            application/json:
              schema:
                title: CacheBumpResponse
                allOf:
                  - *Indexed
                  - *Sum
                  - &TimeLeft
                    {title: TimeLeft, type: object, required: [ttl], properties: {ttl: *Seconds}}
        '409': *NoSum

  # ---- counters --------------------------------------------------------------------------------
  /atomic/get:
    get:
      <<: *read
      operationId: getCounter
      tags: [counters]
      summary: Get a counter, or 0 if it does not exist
      responses:
        <<: *errors
        '200':
          <<: *found
          content:
            application/json:
              schema:
                title: Counter
                type: object
                required: [key, value, text]
                properties:
                  key: *Key
                  value: *Count
                  text: &text {<<: *digits, description: 'The same number, where doubles round it.'}
                  index: {<<: *Count, description: Its last write. Only in a transaction.}
  /atomic/iterate/prefix:
    get:
      <<: *list_with_values
      operationId: listCounters
      tags: [counters]
      summary: List keys in byte order
      responses:
        <<: *errors
        '200':
          <<: *found
          content:
            application/json:
              schema:
                title: CounterPage
                allOf: [*Page]
                properties:
                  data:
                    type: array
                    items:
                      oneOf:
                        - *Key
                        - title: ListedCounter
                          type: object
                          required: [key]
                          properties: {key: *Key, value: *Count, text: *text,
                                       index: *Index}
  /batchget:
    post:
      <<: *read
      operationId: getValues
      tags: [values]
      summary: Get several values, cache entries or counters at one moment
      description: It only reads. Each key counts as a request for the rate limits.
      parameters: [*Consistency]
      requestBody:
        required: true
        content:
          application/json:
            example: {keys: [a, b]}
            schema:
              title: BatchGetRequest
              type: object
              required: [keys]
              properties:
                keys: {type: array, minItems: 1, maxItems: 1000, items: *Key}
                of: *Kind
      responses:
        <<: *post_errors
        '200':
          <<: *found
          content:
            application/json:
              example: {data: [{data: '1', index: 6}, null]}
              schema:
                title: BatchGetResult
                type: object
                required: [data]
                properties:
                  data:
                    description: For each key the response of the single read, or null for a 404.
                    type: array
                    # Not a union, whose branches generated clients cannot tell apart.
                    items:
                      anyOf:
                        - title: BatchGetItem
                          type: object
                          description: The fields of StoredValue, CacheEntry or Counter.
                          properties:
                            {data: *Value, encoding: *Encoding, index: *Index, ttl: *Seconds,
                             evict: *Evict, key: *Key, value: *Count, text: *text}
                        - {type: 'null'}
  /atomic/add:
    post:
      <<: *write
      operationId: addToCounter
      tags: [counters]
      summary: Add to a counter, or create it
      requestBody:
        required: true
        content:
          application/json:
            example: {key: hits, delta: 3}
            schema: &CounterAdd
              title: CounterAddRequest
              allOf: [*Keyed, *CounterConditions]
              required: [delta]
              properties: {delta: *WholeNumber, exact: *Exact}
      responses:
        <<: *write_results
        '200':
          <<: *applied
          content:
            application/json:
              example: {key: hits, new_value: 3, text: '3', index: 16}
              schema:
                title: CounterAddResponse
                allOf:
                  - *Indexed
                  - title: CounterSum
                    type: object
                    required: [key, new_value, text]
                    properties: {key: *Key, new_value: *Count, text: *text}
        '409': *NoSum
  /atomic/new:
    post:
      <<: *write
      operationId: createCounter
      tags: [counters]
      summary: Create a counter with a value of 0 or more
      requestBody:
        required: true
        content:
          application/json:
            schema: &CounterCreate
              title: CounterCreateRequest
              allOf: [*Keyed, {type: object, properties: {value: *WholeNumber}}]
              properties: {overwrite: {type: boolean, default: false}}
      responses: {<<: *write_results, '409': *Exists}
  /atomic/delete:
    post:
      <<: *write
      operationId: deleteCounter
      tags: [counters]
      summary: Delete a counter, if it exists
      requestBody:
        required: true
        content:
          application/json:
            schema: &CounterDelete
              {title: CounterDeleteRequest, allOf: [*Keyed, *CounterConditions]}
      responses: {<<: *write_results, '409': *Unmet}

  # ---- locks -----------------------------------------------------------------------------------
  /lock/acquire:
    post:
      <<: *write
      operationId: acquireLock
      tags: [locks]
      summary: Acquire a lock, or wait for it
      requestBody:
        required: true
        content:
          application/json:
            example: {key: report, ttl: 20, owner: ada}
            schema: &LockAcquire
              title: LockAcquireRequest
              allOf: [*Keyed]
              properties:
                ttl: *LockTtl
                wait: *Wait
                owner:
                  type: string
                  maxLength: 256
                  description:
                    A label of up to 256 bytes that shows who holds the lock. It gives no rights.
                limit:
                  <<: *page_limit
                  default: 1
                  description: How many may hold the lock at once. Above 1, the lock is a semaphore.
      responses:
        <<: *write_results
        '200':
          <<: *applied
          content:
            application/json:
              example: {key: report, fence: 18, ttl: 20}
              schema:
                title: Acquisition
                type: object
                required: [key, fence, ttl]
                properties: {key: *Key, fence: *Fence, ttl: *Seconds}
        '409':
          description: The lock is not free. LOCK_LOST means that a retried request came too late.
          content: {application/json: {schema: {title: HeldError, allOf: [*Error], properties: {
            error_type: {enum: [CONFLICT, LOCK_LOST]}, reason: {enum: [held, replaced]}}}}}
  /lock/release:
    post:
      <<: *write
      operationId: releaseLock
      tags: [locks]
      summary: Release a lock
      requestBody:
        required: true
        content:
          application/json:
            example: {key: report, fence: 18}
            schema: &LockRelease
              title: LockReleaseRequest
              allOf: [*Keyed]
              required: [fence]
              properties: {fence: *Fence}
      responses: {<<: *write_results, '409': *LockLost}
  /lock/renew:
    post:
      <<: *write
      operationId: renewLock
      tags: [locks]
      summary: Keep a lock for `ttl` from now
      requestBody:
        required: true
        content:
          application/json:
            schema: &LockRenew
              {title: LockRenewRequest, allOf: [*LockRelease], properties: {ttl: *LockTtl}}
      responses:
        <<: *write_results
        '200':
          <<: *applied
          content:
            application/json: {schema: {title: LockRenewResponse, allOf: [*Indexed, *TimeLeft]}}
        '409': *LockLost
  /lock/get:
    get:
      <<: *read
      operationId: getLock
      tags: [locks]
      summary: Show who holds a lock, and how many wait
      parameters:
        - *KeyInQuery
        - name: details
          in: query
          description: Also list the first 100 acquisitions that wait.
          schema: {type: boolean, default: false}
        - *Consistency
      responses:
        <<: *errors
        '200':
          <<: *found
          content:
            application/json:
              schema: &Lock
                title: Lock
                type: object
                required: [key, holders, waiting]
                properties:
                  key: *Key
                  waiting: *Count
                  waiters:
                    description: Only with `details`, in the order of the line.
                    type: array
                    items:
                      title: Waiter
                      type: object
                      required: [owner, wait]
                      properties: {owner: {type: string}, wait: *Seconds}
                  holders:
                    type: array
                    items:
                      title: Holder
                      type: object
                      required: [owner, fence, ttl]
                      properties: {owner: {type: string}, fence: *Fence, ttl: *Seconds}
  /lock/list:
    get:
      <<: *list
      operationId: listLocks
      tags: [locks]
      summary: List the locks that somebody holds or waits for
      responses:
        <<: *errors
        '200':
          <<: *found
          content:
            application/json:
              schema:
                title: LockPage
                allOf: [*Page]
                properties: {data: {type: array, items: *Lock}}

  # ---- queues ----------------------------------------------------------------------------------
  /queue/new:
    post:
      <<: *write
      operationId: createQueue
      tags: [queues]
      summary: Create a queue, or change its settings
      description: A setting that is missing stays as it is. 0 removes a lease or a limit.
      requestBody:
        required: true
        content:
          application/json:
            example: {key: jobs, lease: 60, max_attempts: 5, dead: jobs.dead}
            schema:
              title: QueueCreateRequest
              allOf:
                - &QueueCreate
                  title: QueueCreation
                  allOf:
                    - *Keyed
                    - &QueueSettings
                      title: QueueSettings
                      type: object
                      properties:
                        lease: *Lease
                        max_attempts:
                          <<: *Count
                          maximum: 1000000
                          description: An item that has failed this often becomes a dead letter.
                        dead:
                          <<: *Key
                          description: The dead-letter queue, in place of `NAME~dead`.
                        max_leased: {<<: *Count, maximum: 1000000,
                                     description: How many jobs may be leased at a time.}
                        order_by_topic:
                          type: boolean
                          description: >-
                            Later jobs of a consumer group get their event's topic as their order
                            key.
                        max_length: {<<: *Count,
                                     description: A push beyond this many jobs gets 507.}
                        expire_after:
                          <<: *Seconds
                          maximum: 34560000
                          description: >-
                            How long a ready job may wait for a pop: 0, or at least 1 second.
                        rate_limit:
                          <<: *Count
                          maximum: 1000000000
                          description:
                            How many jobs all pops together get in any `rate_per` seconds.
                        rate_per: {<<: *Seconds, minimum: 0.001, maximum: 2678400,
                                   description: The window of `rate_limit`. A limit needs it.}
                        fair_max_leased: {<<: *Count, maximum: 1000000, x-since: 2.0.0,
                                          description: Like `max_leased` for each fair key.}
                        fair_rate_limit: {<<: *Count, maximum: 1000000000, x-since: 2.0.0,
                                          description: Like `rate_limit` for each fair key.}
                        fair_rate_per: {<<: *Seconds, minimum: 0.001, maximum: 2678400,
                                        x-since: 2.0.0, description: The window of that limit.}
                        keep_runs:
                          <<: *Seconds
                          maximum: 2678400
                          description: How long the queue keeps its past runs. 0 deletes them.
                  properties:
                    paused:
                      type: boolean
                      description: >-
                        Pops and peeks find a paused queue empty, and pops with `wait` keep waiting.
                        Everything else continues.
                    create:
                      type: boolean
                      default: true
                      description: With `false`, a missing queue gets 404 instead of being created.
                    follow_up: *FollowUp
                    no_dead:
                      type: boolean
                      description: >-
                        Resets `dead`, and `max_attempts` unless the request has it. The dead
                        letters stay where they are.
                    pause_for: {<<: *Seconds, maximum: 2678400,
                                description: Pauses the queue for at least this long.}
              properties:
                topics: &topics
                  type: array
                  maxItems: 16
                  items: {type: string, minLength: 1, maxLength: 481, pattern: '^[^\x00]+$'}
                  description: >-
                    Makes the queue a consumer group: each later event of these topics, or prefixes
                    followed by `*`, also becomes a job. They are added to those that it has, and
                    `[]` removes all.
                remove_topics:
                  {<<: *topics, x-since: 2.0.0, description: Topics that it shall not have.}
      responses: {<<: *write_results, '404': *NoQueue, '409': *Exists}
  /queue/delete:
    post:
      <<: *write
      operationId: deleteQueue
      tags: [queues]
      summary: Delete a queue with its items, if it exists
      requestBody: *key_body
      responses: *write_results
  /queue/push:
    post:
      <<: *write
      operationId: pushItem
      tags: [queues]
      summary: Add an item
      requestBody:
        required: true
        content:
          application/json:
            example: {key: jobs, value: 8.png}
            schema: &Push
              title: PushRequest
              allOf: [*Item, *LockCondition]
              properties: {delay: *Delay, priority: {<<: *Priority, default: 0}, unique: *Unique,
                           follow_up: *FollowUp, order_key: *OrderKey, headers: *JobHeaders,
                           batch: *BatchName, fair_key: *FairKey,
                           expiry_delay: {type: number, minimum: 0, maximum: 34560000,
                                          description: Seconds before `expire_after` counts.},
                           journal: *Journal,
                           first: &FirstValue {
                             title: FirstValue, type: object, x-since: 2.0.0, required: [value],
                             description: 'For copies: the value of the job before its restarts.',
                             properties: {value: {type: string}, encoding: *Encoding}},
                           has_run: &HasRun {
                             type: boolean, x-since: 2.0.0,
                             description: 'For copies: the job was handed out.'}}
      responses:
        <<: *write_results
        '200':
          <<: *applied
          content:
            application/json:
              schema:
                title: PushResponse
                allOf:
                  - *Indexed
                  - title: Pushed
                    type: object
                    required: [key, new_length]
                    properties: &pushed
                      key: *Key
                      new_length: *Count
                      job: *Job
                      existed: {type: boolean, description: That job had the name already.}
        '404': *NoQueue
        '409':
          description: The lock is lost, or the batch takes no parts.
          content: {application/json: {schema: {title: PushError, allOf: [*Error], properties: {
            error_type: {enum: [LOCK_LOST, CONFLICT]},
            reason: {enum: [missing, ended, cancelled]}}}}}
  /queue/pop:
    post:
      <<: *write
      security: [token: [read, write]]
      operationId: popItems
      tags: [queues]
      summary: Take items, or wait for one
      description: >-
        With a lease, an item returns unless it is acknowledged in time. Without one it is deleted
        at once, and the pop cannot have an `Idempotency-Key`. A pop with `wait` or `count` needs a
        `lease` of its own or of its queue; its own may be 0.
      requestBody:
        required: true
        content:
          application/json:
            example: {key: jobs, wait: 30, lease: 60}
            schema: &Pop
              title: PopRequest
              allOf: [*Keyed]
              properties:
                wait: *Wait
                lease: *Lease
                count: {type: integer, minimum: 1, maximum: 1000}
                consumer: &consumer
                  {type: string, minLength: 1, maxLength: 128,
                   description: The name of the process. It keeps poison jobs apart.}
      responses:
        <<: *write_results
        '200':
          <<: *applied
          content:
            application/json:
              example: {key: jobs, value: 8.png, index: 22, id: 18-1-1, attempt: 1, lease: 60}
              schema:
                title: Popped
                description: Has the fields of an item unless `count` is above 1.
                allOf:
                  - *Keyed
                  - &PoppedItem
                    title: PoppedItem
                    description: Only an item with a lease has `id`, `job`, `attempt` and `lease`.
                    type: object
                    properties: &popped_item
                                {value: *Value, encoding: *Encoding, index: *Index, id: *LeaseId,
                                 job: *Job, attempt: *Count,
                                 lease: *Seconds, priority: *Priority,
                                 order_key: *OrderKey, headers: *JobHeaders, batch: *BatchName,
                                 suspect: &suspect {type: boolean,
                                                    description: It may have killed a consumer.},
                                 journal: *Journal, fair_key: *FairKey,
                                 child: {type: boolean, x-since: 2.0.0,
                                         description: A parent waits for the `result` of its ack.},
                                 crowded: {type: boolean, description:
                                           'Space is short, so a job should begin no steps.'}}
                properties: &popped
                  items: {type: array, items: *PoppedItem, description: If the pop has `count`.}
        '404': *NoItem
        '409':
          description: A retried request has taken the place of this one in the line.
          content: {application/json: {schema: {title: ReplacedError, allOf: [*Error], properties: {
            error_type: {enum: [CONFLICT]}, reason: {enum: [replaced]}}}}}
  /queue/ack:
    post:
      <<: *write
      operationId: ackItems
      tags: [queues]
      summary: Delete items that are done
      requestBody:
        required: true
        content:
          application/json:
            example: {key: jobs, id: 18-1-1}
            schema: &Ack
              title: AckRequest
              description: Only an ack with `id` takes the other options.
              allOf:
                - &Leases
                  title: Leases
                  description: Has either `id` or `ids`.
                  allOf: [*Keyed]
                  properties:
                    id: *LeaseId
                    ids: {type: array, minItems: 1, maxItems: 1000, items: *LeaseId}
              properties:
                taken:
                  type: array
                  maxItems: 5000
                  items: {type: integer, minimum: 0, maximum: 54999}
                  x-since: 2.0.0
                  description: The places in the journal, from 0, of the signals that were read.
                all_read: {type: boolean, default: false, x-since: 2.0.0,
                           description: Refuse the ack if a signal is unread.}
                restart: {<<: *Value, x-since: 2.0.0,
                          description: The job begins again with this value. It needs `taken`.}
                remove: {type: boolean, default: false, x-since: 2.0.0,
                         description: 'The job ends as removed, as after a cancel.'}
                encoding: {<<: *Encoding, x-since: 2.0.0}
                result: {<<: *EntryValue, x-since: 2.0.0,
                         description: 'JSON as text for the parent of a child, up to 256 KiB.'}
      responses:
        <<: *write_results
        '200': &settled
          <<: *applied
          content:
            application/json:
              schema:
                title: AckResponse
                allOf: [*Indexed]
                properties: *done
        '404': *NoQueue
        '409':
          description: The lease is lost, or a signal is unread.
          content: {application/json: {schema: {title: AckError, allOf: [*Error], properties: {
            error_type: {enum: [LEASE_LOST, CONFLICT]}, reason: {enum: [unread]}}}}}
  /queue/nack:
    post:
      <<: *write
      operationId: nackItem
      tags: [queues]
      summary: Return items to their queue
      requestBody:
        required: true
        content:
          application/json:
            schema: &Nack
              title: NackRequest
              allOf: [*Leases]
              properties:
                delay: *Delay
                counts: {type: boolean, default: true, description: Whether the attempt has failed.}
                error: {type: string, maxLength: 1024, description: 'Why, in at most 1024 bytes.'}
                dead: {type: boolean, default: false, description: Make it a dead letter at once.}
      responses:
        <<: *write_results
        '200': *settled
        '404': *NoQueue
        '409':
          description: The lease is lost, or the queue has no `dead` queue.
          content: {application/json: {schema: {title: NackError, allOf: [*Error], properties: {
            error_type: {enum: [LEASE_LOST, CONFLICT]}, reason: {enum: [no_dead]}}}}}
  /queue/extend:
    post:
      <<: *write
      operationId: extendLease
      tags: [queues]
      summary: Keep items for `lease` from now
      requestBody:
        required: true
        content:
          application/json:
            schema: &Extend
              title: ExtendRequest
              allOf: [*Leases]
              required: [lease]
              properties: {lease: {<<: *Duration, maximum: 86400}}
      responses: {<<: *write_results, '200': *settled, '404': *NoQueue, '409': *LeaseLost}
  /queue/step:
    post:
      <<: *write
      operationId: recordStep
      tags: [queues]
      summary: Add a finished step to a job's journal, and keep the job for `lease` from now
      requestBody:
        required: true
        content:
          application/json:
            example: {key: jobs, id: 18-1-1, lease: 60, step: charge, value: '{"receipt":7}'}
            schema: &Step
              title: StepRequest
              allOf: [*Keyed]
              required: [id, lease, step, value]
              properties:
                id: *LeaseId
                lease: {<<: *Duration, maximum: 86400}
                step: *EntryName
                value: *EntryValue
                renew: {type: boolean, default: false,
                        description: Count this run as the job's first attempt.}
      responses:
        <<: *write_results
        '404': *NoQueue
        '409':
          description: The lease is lost, or the job has this step already.
          content: {application/json: {schema: {title: StepError, allOf: [*Error], properties: {
            error_type: {enum: [LEASE_LOST, CONFLICT]}, reason: {enum: [exists]}}}}}
  /queue/signal:
    post:
      <<: *write
      operationId: signalJob
      tags: [queues]
      summary: Add a signal to a job's journal, and wake the job if it is postponed
      description: >-
        A signal changes nothing if the job has one with the same name and `unique`. Its `value`
        must not contain `null`.
      requestBody:
        required: true
        content:
          application/json:
            schema: &Signal
              title: SignalRequest
              description: Has either `job` or `order_key`. The options of a push need `start`.
              allOf: [*Keyed]
              required: [signal, value]
              example: {key: orders, order_key: '7', signal: packed, value: 'true', optional: true}
              properties:
                job: *Job
                order_key: {<<: *OrderKey, x-since: 2.0.0,
                            description: 'Names the job that holds it, or else a dead letter.'}
                signal: *EntryName
                value: *EntryValue
                unique: *EntryName
                optional: {type: boolean, default: false, x-since: 2.0.0,
                           description: A missing job is no error.}
                remove_unstarted: {type: boolean, default: false, x-since: 2.0.0,
                                   description: Remove the job instead if it has never run.}
                start: {<<: *Value, x-since: 2.0.0,
                        description: 'The value of a new job, if none holds `order_key`.'}
                encoding: {<<: *Encoding, x-since: 2.0.0}
                priority: {<<: *Priority, x-since: 2.0.0}
                headers: {<<: *JobHeaders, x-since: 2.0.0}
                fair_key: *FairKey
      responses:
        <<: *write_results
        '200':
          <<: *applied
          content:
            application/json:
              schema:
                title: SignalResponse
                allOf: [*Indexed]
                properties: &signalled
                  job: {<<: *Job, description: The receiver of a signal with `order_key` or an option.}
                  started: {type: boolean, x-since: 2.0.0, description: That job is new.}
                  removed: {<<: *Count, x-since: 2.0.0, description: 1 if it was removed.}
        '409':
          description: Too many dead letters of a release before 2.0.0 come before that job.
          content: {application/json: {schema: {title: SearchError, allOf: [*Error], properties: {
            error_type: {enum: [CONFLICT]}, reason: {enum: [unindexed]}}}}}
        '404':
          description: The queue does not exist, or neither it nor its `dead` queue has the job.
          content: {application/json: {schema: {title: NoJobError, allOf: [*Error], properties: {
            error_type: {enum: [QUEUE_NOT_FOUND, NOT_FOUND]}}}}}
  /queue/move:
    post:
      <<: *write
      security: [token: [read, write]]
      operationId: moveJobs
      tags: [queues]
      summary: Move jobs to another queue, make them ready now, or retry dead letters
      description: >-
        Without `jobs` it moves the first 1000 ready items, and without `to` each to its `from`.
        Since 0.5.0, `to` may be `key` itself: the delayed and leased `jobs` then become ready.
        Repeat it while `more` is true, each time with a new idempotency key.
      requestBody:
        required: true
        content:
          application/json:
            example: {key: jobs.dead}
            schema: &Move {title: MoveRequest, allOf: [*Keyed], properties: {to: *Key, jobs: *Jobs}}
      responses:
        <<: *write_results
        '200':
          <<: *applied
          content:
            application/json:
              schema:
                title: MoveResponse
                allOf:
                  - *Indexed
                  - title: Moved
                    type: object
                    required: [moved, more]
                    properties: &moved
                      moved: *Count
                      more: {type: boolean}
                      skipped: {<<: *Count, description: Items without `from`. They stay.}
                      first_skipped: *Job
        '404': *NoQueue
  /queue/remove:
    post:
      <<: *write
      operationId: removeJobs
      tags: [queues]
      summary: Delete jobs, in whichever state
      requestBody:
        required: true
        content:
          application/json:
            schema: &Remove
              title: RemoveRequest
              allOf: [*Keyed]
              required: [jobs]
              properties:
                jobs: *Jobs
                completed: {type: boolean, description: Count them as completed.}
      responses:
        <<: *write_results
        '200':
          <<: *applied
          content:
            application/json:
              schema:
                title: RemoveResponse
                allOf:
                  - *Indexed
                  - title: Removed
                    type: object
                    required: [removed]
                    properties: {removed: *Count}
        '404': *NoQueue
  /queue/purge:
    post:
      <<: *write
      operationId: purgeQueue
      tags: [queues]
      summary: Delete all items, and keep the queue
      requestBody: *key_body
      responses: {<<: *write_results, '404': *NoQueue}
  /queue/items:
    get:
      <<: *read
      operationId: listJobs
      tags: [queues]
      summary: List jobs in the order in which they will come
      parameters:
        - *KeyInQuery
        - name: state
          in: query
          description: Only jobs in this state.
          schema: {<<: *JobState, default: ready}
        - name: after
          in: query
          description: The `next` of the previous page, of the same queue and state.
          schema: {type: string}
        - *PageLimit
        - name: values
          in: query
          description: With `false`, no job has `value` or `headers`.
          schema: {type: boolean, default: true}
        - name: max_bytes
          in: query
          description: Jobs with more `bytes` have no `value` or `headers`.
          schema: *Count
        - name: job
          in: query
          description: >-
            Only this job, in whichever state. The list is empty if the queue does not have it. Not
            together with `state`, `after` or `order_key`.
          schema: *Job
        - *Consistency
        - name: order_key
          in: query
          description: >-
            Only the jobs of this order key: its holder, then the blocked ones, then dead letters.
            They are in any state unless you send `state`.
          schema: *OrderKey
        - name: journal
          in: query
          description: With `true`, each job has its `journal`, however long that is.
          schema: {type: boolean, default: false}
      responses:
        <<: *errors
        '200':
          <<: *found
          content:
            application/json:
              schema:
                title: JobPage
                allOf: [*Page]
                properties:
                  data:
                    type: array
                    items:
                      title: ListedJob
                      type: object
                      required: [bytes, attempts]
                      properties:
                        job: *Job
                        state: {<<: *JobState,
                                description: Only if the request has `job` or `order_key`.}
                        value: *Value
                        encoding: *Encoding
                        bytes: {<<: *Count,
                                description: 'The size of the value, without the headers.'}
                        journal: *Journal
                        first: *FirstValue
                        has_run: *HasRun
                        journal_bytes: {<<: *Count,
                                        description: 'The size of its journal, if it has one.'}
                        attempts:
                          <<: *Count
                          description: >-
                            How often it was handed out, without attempts that were given back. A
                            dead letter shows those of its last queue.
                        priority: *Priority
                        unique: *Unique
                        order_key: *OrderKey
                        headers: *JobHeaders
                        fair_key: *FairKey
                        batch: *BatchName
                        children: {<<: *Key, x-since: 2.0.0,
                                   description: The batch whose `parent` it is.}
                        parent:
                          title: Parent
                          type: object
                          x-since: 2.0.0
                          description: The `queue` and the `job` that wait for this child.
                          required: [queue, job]
                          properties: {queue: *Key, job: *Job}
                        age: {<<: *Seconds, description: Seconds since the push.}
                        due: {<<: *Seconds, description: Seconds until its lease or delay ends.}
                        expiry_delay: {<<: *Seconds,
                                       description: Seconds until `expire_after` begins to count.}
                        held:
                          <<: *Seconds
                          description: >-
                            Seconds since the pop of a leased job, however often its lease was
                            extended.
                        consumer:
                          <<: *consumer
                          description: >-
                            Who has leased the job. A dead letter shows who had its last lease, if
                            that ran out and there was space for the name.
                        suspect: {<<: *suspect,
                                  description: Whether the job may have killed a consumer.}
                        error: {type: string,
                                description: 'Why the last attempt failed, if that is known.'}
                        from:
                          <<: *Key
                          description: >-
                            The queue that a dead letter came from, unless that is outside the API
                            key's prefix.
        '404': *NoQueue
  /queue/runs:
    get:
      <<: *read
      operationId: listRuns
      tags: [queues]
      summary: Show the past runs of a queue with `keep_runs`, the newest first
      parameters:
        - *KeyInQuery
        - {name: job, in: query, description: Only the runs of this job., schema: *Job}
        - {name: after, in: query, description: The last `next`., schema: {type: string}}
        - *PageLimit
        - *Consistency
      responses:
        <<: *errors
        '200':
          <<: *found
          content:
            application/json:
              schema:
                title: RunPage
                allOf: [*Page]
                properties:
                  data:
                    type: array
                    items:
                      title: Run
                      type: object
                      required: [job, outcome, attempt, ended_ago, bytes]
                      properties:
                        job: *Job
                        outcome:
                          type: string
                          description: What has happened to the job.
                          enum: [failed, completed, dead, expired, removed, moved, cancelled,
                                 restarted]
                        attempt:
                          <<: *Count
                          description: >-
                            The `attempt` of its last pop, or 0. A run that fails after a new step
                            shows 1. A job that leaves without a lease shows its `attempts`.
                        consumer: {type: string,
                                   description: 'Who had that attempt, if the pop gave a name.'}
                        error:
                          type: string
                          description: >-
                            The error of `failed` or `dead`. It is missing in `dead` if memory was
                            too full for it.
                        ended_ago: {<<: *Seconds, description: Seconds since the run ended.}
                        held:
                          <<: *Seconds
                          description: >-
                            Seconds from the pop, or from an extend of a lease that had ended, to
                            the end of the running lease. It is missing for `dead` and for a
                            removal.
                        age: {<<: *Seconds, description: Seconds since the push.}
                        value: *Value
                        preview:
                          <<: *Value
                          description: >-
                            The first 1024 bytes, in place of a large `value` and `headers`. A text
                            ends with a whole character.
                        encoding: *Encoding
                        bytes: {<<: *Count, description: The size of the whole value.}
                        headers: *JobHeaders
                        priority: *Priority
                        order_key: *OrderKey
                        fair_key: *FairKey
                        journal:
                          type: array
                          x-since: 2.0.0
                          description: >-
                            The newest 8 KiB of the entries of a job that has left, without values
                            except those of errors. A signal may have `unread`.
                          items:
                            title: RunEntry
                            type: object
                            properties: {<<: *journal_entry, unread: {type: boolean}}
                  oldest: {<<: *Seconds, description: The `ended_ago` of the queue's oldest run.}
        '404': *NoQueue
  /queue/workers:
    get:
      <<: *read
      operationId: listWorkers
      x-since: 2.0.0
      tags: [queues]
      summary: Show the consumers that hold leases of a queue, or wait at it
      responses:
        <<: *errors
        '200':
          <<: *found
          content:
            application/json:
              schema:
                title: Workers
                type: object
                required: [data]
                properties:
                  data:
                    type: array
                    items:
                      title: Worker
                      type: object
                      required: [leased, waiting]
                      properties:
                        consumer: *consumer
                        leased: *Count
                        waiting: *Count
                        held: {<<: *Seconds, description: The age of its oldest lease.}
                  more: {type: boolean, description: 'Only 20,000 pops and leases were read.'}
        '404': *NoQueue
  /queue/length:
    get:
      <<: *read
      operationId: getQueueLength
      tags: [queues]
      summary: Count the items that are ready, leased, delayed and blocked
      responses:
        <<: *errors
        '200':
          <<: *found
          content:
            application/json:
              schema: &QueueLength
                title: QueueLength
                description: A transaction gets none of the fields from `pushed` on.
                type: object
                required: [key, length, leased, delayed]
                properties: &queue_length
                  key: *Key
                  length: {<<: *Count,
                           description: 'The queue''s ready items, which can be popped now.'}
                  leased: {<<: *Count, description: Items that consumers hold.}
                  delayed: {<<: *Count, description: Items that become ready later.}
                  blocked:
                    <<: *Count
                    description: Items that wait for an earlier one with the same order key.
                  oldest:
                    <<: *Seconds
                    description:
                      Seconds for which the first ready item of any priority has been ready, or 0.
                  oldest_blocked:
                    <<: *Seconds
                    description: Seconds for which the first blocked item has been blocked, or 0.
                  paused: {type: boolean,
                           description: Whether the setting `paused` is on.}
                  pause_for:
                    <<: *Seconds
                    description: Seconds that are left of a timed pause, if there is one.
                  resumes_in:
                    <<: *Seconds
                    description: >-
                      Seconds until `rate_limit` and `pause_for` allow the next job, if it has to
                      wait.
                  pushed:
                    <<: *Count
                    description: >-
                      New jobs, also from events. A `unique` push that has found its job does not
                      count, nor do moved jobs and dead letters.
                  completed:
                    <<: *Count
                    description:
                      Jobs that were acked, popped without a lease, or removed as `completed`.
                  failed:
                    <<: *Count
                    description:
                      Attempts that ended with a nack that counts, or whose lease ran out.
                  last_completed:
                    <<: *Seconds
                    description: Seconds since the last completion, if there was one.
                  run_seconds: {<<: *Seconds,
                                description: The total time from pop to ack of all `timed_runs`.}
                  timed_runs: {<<: *Count,
                               description: Acks that came before the end of their lease.}
                  waiting:
                    <<: *Count
                    description: Pops that wait now, at all nodes. A busy worker has none.
        '404': *NoQueue
  /queue/peek:
    get:
      <<: *read
      operationId: peekItem
      tags: [queues]
      summary: Show the item that the next pop gets
      responses:
        <<: *errors
        '200':
          <<: *found
          content:
            application/json:
              schema:
                title: PeekedItem
                type: object
                required: [key, value]
                properties: {key: *Key, value: *Value, encoding: *Encoding, headers: *JobHeaders}
        '404': *NoItem
  /queue/list:
    get:
      <<: *list
      operationId: listQueues
      tags: [queues]
      summary: List queues with their lengths and settings
      responses:
        <<: *errors
        '200':
          <<: *found
          content:
            application/json:
              schema:
                title: QueuePage
                allOf: [*Page]
                properties:
                  data:
                    type: array
                    items:
                      title: Queue
                      allOf: [*QueueLength, *QueueSettings]
                      properties:
                        dead_is_default: {type: boolean, x-since: 2.0.0,
                                          description: No setting has named `dead`.}
                        dead_length: *Count
                        topics: *topics
                        discarded: {<<: *Count,
                                    description: Jobs that expired while it had no `dead`.}
  /queue/batch/new:
    post:
      <<: *write
      operationId: createJobBatch
      tags: [queues]
      summary: Begin a batch, which counts jobs and then pushes a final one
      requestBody:
        required: true
        content:
          application/json:
            example: {key: 'import:7', then: reports}
            schema: &BatchCreate
              title: JobBatchCreateRequest
              allOf: [*Keyed]
              required: [then]
              properties:
                then: &then {<<: *Key, description: The queue that gets the final job.}
                seal_after: {<<: *Duration, maximum: 2592000, default: 3600,
                             description: Without a seal in this time the batch is abandoned.}
                always: &always {type: boolean, default: false, x-since: 2.0.0,
                                 description: The final job runs even if the batch is incomplete.}
                follow_up: *FollowUp
                parent: &parent {<<: *Job, x-since: 2.0.0,
                                 description: A job in `then` that the end of the batch wakes.}
      responses:
        <<: *write_results
        '404':
          description: The `parent` or its queue does not exist.
          content: {application/json: {schema: {title: NoParentError, allOf: [*Error], properties: {
            error_type: {enum: [QUEUE_NOT_FOUND, NOT_FOUND]}}}}}
        '409':
          description: The batch exists, or the `parent` has no step or another batch.
          content: {application/json: {schema: {title: BatchError, allOf: [*Error], properties: {
            error_type: {enum: [CONFLICT]}, reason: {enum: [exists, parent]}}}}}
  /queue/batch/seal:
    post:
      <<: *write
      operationId: sealJobBatch
      tags: [queues]
      summary: Let a batch end as soon as it has no open part
      requestBody: *key_body
      responses: {<<: *write_results, '404': *NotFound}
  /queue/batch/cancel:
    post:
      <<: *write
      operationId: cancelJobBatch
      tags: [queues]
      summary: Remove the open parts of a batch, and end it
      requestBody: *key_body
      responses: {<<: *write_results, '404': *NotFound}
  /queue/batch/delete:
    post:
      <<: *write
      operationId: deleteJobBatch
      tags: [queues]
      summary: Delete a batch with its failures, if it exists
      requestBody: *key_body
      responses: *write_results
  /queue/batch/get:
    get:
      <<: *read
      operationId: getJobBatch
      tags: [queues]
      summary: Show the progress of a batch
      responses:
        <<: *errors
        '200':
          <<: *found
          content:
            application/json:
              schema: &JobBatch
                title: JobBatch
                type: object
                required: [key, state, ended, open, succeeded, failed]
                properties:
                  key: *Key
                  then: *then
                  always: *always
                  parent: *parent
                  state: {type: string, enum: [filling, sealed, abandoned, cancelled]}
                  ended: {type: boolean, description: Its final job was pushed.}
                  open: *Count
                  succeeded: *Count
                  failed: *Count
                  ended_ago: {<<: *Seconds, description: Since it has ended.}
        '404': *NotFound
  /queue/batch/list:
    get:
      <<: *list
      operationId: listJobBatches
      tags: [queues]
      summary: List batches with their progress
      responses:
        <<: *errors
        '200':
          <<: *found
          content:
            application/json:
              schema:
                title: JobBatchPage
                allOf: [*Page]
                properties: {data: {type: array, items: *JobBatch}}
  /queue/batch/failures:
    get:
      <<: *read
      operationId: listJobBatchFailures
      tags: [queues]
      summary: List the first 10,000 parts of a batch that have failed
      parameters: &page_of_parts
        - *KeyInQuery
        - {name: after, in: query, description: The last `next`., schema: {type: string}}
        - *PageLimit
        - *Consistency
      responses:
        <<: *errors
        '200':
          <<: *found
          content:
            application/json:
              schema:
                title: FailedPartPage
                allOf: [*Page]
                properties:
                  data:
                    type: array
                    items:
                      title: FailedPart
                      type: object
                      required: [job, value, bytes, error]
                      properties:
                        job: *Job
                        value: {<<: *Value, description: Only the beginning of a long one.}
                        encoding: *Encoding
                        bytes: {<<: *Count, description: The size of the whole value.}
                        error: &part_error {type: string, description: Why the part has failed.}
        '404': *NotFound
  /queue/batch/results:
    get:
      <<: *read
      operationId: listJobBatchResults
      x-since: 2.0.0
      tags: [queues]
      summary: List the children of a `parent` in the order of their pushes
      parameters: *page_of_parts
      responses:
        <<: *errors
        '200':
          <<: *found
          content:
            application/json:
              schema:
                title: ChildPage
                allOf: [*Page]
                properties:
                  data:
                    type: array
                    items:
                      title: Child
                      type: object
                      description: Has `open`, or else `job` and either `result` or `error`.
                      properties:
                        job: *Job
                        result: *EntryValue
                        error: *part_error
                        open: {type: boolean}
        '404': *NotFound
        '409':
          description: The batch has no `parent`.
          content: {application/json: {schema: {title: PlainError, allOf: [*Error], properties: {
            error_type: {enum: [CONFLICT]}, reason: {enum: [parent]}}}}}
  /queue/batch/parts:
    get:
      <<: *read
      operationId: listJobBatchParts
      tags: [queues]
      summary: List the open parts of a batch
      parameters: *page_of_parts
      responses:
        <<: *errors
        '200':
          <<: *found
          content:
            application/json:
              schema:
                title: OpenPartPage
                allOf: [*Page]
                properties:
                  data:
                    type: array
                    items:
                      title: OpenPart
                      type: object
                      required: [queue, job]
                      properties: {queue: *Key, job: *Job}
        '404': *NotFound

  # ---- events and watching ---------------------------------------------------------------------
  /events:
    post:
      <<: *write
      security: [token: [publish]]
      operationId: publishEvent
      tags: [events]
      summary: Publish an event
      description: It also becomes a job of each consumer group of its topic, or nothing happens.
      requestBody:
        required: true
        content:
          application/json:
            example: {topic: orders.new, data: {id: 7, sum: 19.9}}
            schema: &Publish
              title: PublishRequest
              allOf: [*LockCondition]
              required: [topic, data]
              properties:
                topic:
                  <<: *Key
                  description: Like a key. It must not end in `*`.
                  pattern: '^[^\x00]*[^\x00*]$'
                data: &data {description: Any JSON value of up to `limits.maxValue` bytes.}
                encoding: *Encoding
                follow_up: *FollowUp
                headers: *JobHeaders
      responses: {<<: *write_results, '409': *LockLost}
  /events/stream:
    get:
      security: &subscriber [token: [subscribe], queryToken: [subscribe]]
      operationId: streamEvents
      tags: [events]
      summary: Subscribe with Server-Sent Events
      description: Events come in the order of the log, each once. Resume at any node.
      parameters: [*Topics, *AfterEvent, *LastEventId, *Ping, *Rewind, *Consistency]
      responses:
        <<: *errors
        '200':
          description: A stream. The schema is that of each of its messages.
          headers: &stream_headers {<<: *read_headers, Ping-Interval: *PingInterval}
          content:
            text/event-stream:
              schema:
                title: EventMessage
                type: object
                properties:
                  id: *Position
                  data:
                    type: string
                    contentMediaType: application/json
                    contentSchema:
                      title: EventFrame
                      anyOf:
                        - title: Event
                          type: object
                          required: [topic, data, index, emitted_at]
                          properties:
                            topic: *Key
                            data: *data
                            encoding: *Encoding
                            index: *Index
                            emitted_at: {type: string, format: date-time}
                            position:
                              <<: *Position
                              description: Within a transaction. Resume after it instead of `index`.
                        - title: Gap
                          description: Events of these indexes may be missing. Resume after `to`.
                          type: object
                          required: [gap]
                          properties:
                            gap:
                              type: object
                              required: [from, to]
                              properties: {from: *Index, to: *Index}
                            rewound: {type: boolean}
                        - *Indexed
  /events/subscribe:
    get:
      security: *subscriber
      operationId: subscribeEvents
      tags: [events]
      summary: Subscribe with a WebSocket
      parameters:
        - *Topics
        - *AfterEvent
        - name: positions
          in: query
          description: Send a frame with only an `index` at each ping.
          schema: {type: boolean, default: false}
        - *Ping
        - *Rewind
        - *Consistency
      responses:
        <<: *errors
        '101':
          description: A WebSocket. Each text frame is an `EventFrame`.
          headers: *stream_headers
        '426': *NoWebSocket
  /watch:
    get:
      security: [token: [read], queryToken: [read]]
      operationId: watchKeys
      tags: [watching]
      summary: Get keys, and then every change of them
      description: Needs either `prefix` or `key`. Without `after`, the state comes first.
      parameters:
        - *PagePrefix
        - {name: key, in: query, description: 'One key, in place of `prefix`.', schema: *Key}
        - {name: of, in: query, description: The kind of data to watch., schema: *Kind}
        - name: after
          in: query
          description: Resume after this index. Without it, the state comes first.
          schema: *Index
        - name: values
          in: query
          description: With `false`, changes have only keys.
          schema: {type: boolean, default: true}
        - *LastEventId
        - *Ping
        - *Consistency
      responses:
        <<: *errors
        '101':
          description: A WebSocket, if the request asks for it. Each text frame is a `WatchFrame`.
          headers: *stream_headers
        '200':
          description: A stream. The schema is that of each of its messages.
          headers: *stream_headers
          content:
            text/event-stream:
              schema:
                title: WatchMessage
                type: object
                properties:
                  id: {type: string}
                  data:
                    type: string
                    contentMediaType: application/json
                    contentSchema:
                      title: WatchFrame
                      type: object
                      required: [changes]
                      properties:
                        reset: {type: boolean, description: Forget all keys and the index first.}
                        index: {<<: *Count, description: The client now has this state.}
                        changes:
                          type: array
                          items:
                            title: Change
                            allOf: [*Keyed]
                            properties:
                              value: {oneOf: [*Value, *Count], description: A number for counters.}
                              encoding: *Encoding
                              text: *text
                              ttl: *Seconds
                              deleted: {type: boolean}
                              expired: {type: boolean}
                              evicted: {type: boolean}
        '426': *NoWebSocket

  # ---- transactions ----------------------------------------------------------------------------
  /transaction:
    post:
      <<: *write
      security: [token: []]
      operationId: transact
      tags: [transactions]
      summary: Apply several calls in order, all or none
      description: >-
        Each call needs its own right. If one is refused, the response is its error, with its place
        in `call`.
      requestBody:
        required: true
        content:
          application/json:
            example:
              do:
                - {call: /check, key: 'order:9', exists: false}
                - {call: /set, key: 'order:9', value: paid}
                - {call: /atomic/add, key: sold, delta: 1}
                - {call: /events, topic: sales, data: {order: 9}}
            schema:
              title: TransactionRequest
              type: object
              required: [do]
              properties:
                do:
                  type: array
                  minItems: 1
                  maxItems: 1000
                  items:
                    title: Call
                    discriminator: {propertyName: call}
                    oneOf: [
  {<<: *call, title: GetCall, allOf: [*Keyed], properties: {call: {const: /get}}},
  {<<: *call, title: SetCall, allOf: [*Set], properties: {call: {const: /set}}},
  {<<: *call, title: DeleteCall, allOf: [*Delete], properties: {call: {const: /delete}}},
  {<<: *call, title: CreateCall, allOf: [*Item], properties: {call: {const: /setnx}}},
  {<<: *call, title: SwapCall, allOf: [*Swap], properties: {call: {const: /cas}}},
  {<<: *call, title: BumpCall, allOf: [*Bump], properties: {call: {const: /bump}}},
  {<<: *call, title: AppendCall, allOf: [*Set], properties: {call: {const: /append}}},
  {<<: *call, title: BatchSetCall, allOf: [*BatchSet], properties: {call: {const: /batchset}}},
  {<<: *call, title: BatchDeleteCall, allOf: [*BatchDelete],
   properties: {call: {const: /batchdelete}}},
  {<<: *call, title: DeletePrefixCall, allOf: [*DeletePrefix],
   properties: {call: {const: /delete/prefix}}},
  {<<: *call, title: CacheGetCall, allOf: [*Keyed], properties: {call: {const: /cache/get}}},
  {<<: *call, title: CacheSetCall, allOf: [*CacheSet], properties: {call: {const: /cache/set}}},
  {<<: *call, title: CacheDeleteCall, allOf: [*CacheDelete],
   properties: {call: {const: /cache/delete}}},
  {<<: *call, title: CacheTouchCall, allOf: [*CacheTouch],
   properties: {call: {const: /cache/touch}}},
  {<<: *call, title: CacheCreateCall, allOf: [*CacheCreate],
   properties: {call: {const: /cache/setnx}}},
  {<<: *call, title: CacheSwapCall, allOf: [*CacheSwap], properties: {call: {const: /cache/cas}}},
  {<<: *call, title: CacheBumpCall, allOf: [*CacheBump], properties: {call: {const: /cache/bump}}},
  {<<: *call, title: CounterGetCall, allOf: [*Keyed], properties: {call: {const: /atomic/get}}},
  {<<: *call, title: CounterAddCall, allOf: [*CounterAdd],
   properties: {call: {const: /atomic/add}}},
  {<<: *call, title: CounterCreateCall, allOf: [*CounterCreate],
   properties: {call: {const: /atomic/new}}},
  {<<: *call, title: CounterDeleteCall, allOf: [*CounterDelete],
   properties: {call: {const: /atomic/delete}}},
  {<<: *call, title: LockAcquireCall, allOf: [*LockAcquire],
   properties: {call: {const: /lock/acquire}}},
  {<<: *call, title: LockReleaseCall, allOf: [*LockRelease],
   properties: {call: {const: /lock/release}}},
  {<<: *call, title: LockRenewCall, allOf: [*LockRenew], properties: {call: {const: /lock/renew}}},
  {<<: *call, title: QueueCreateCall, allOf: [*QueueCreate],
   properties: {call: {const: /queue/new}}},
  {<<: *call, title: QueueDeleteCall, allOf: [*Keyed], properties: {call: {const: /queue/delete}}},
  {<<: *call, title: QueueLengthCall, allOf: [*Keyed], properties: {call: {const: /queue/length}}},
  {<<: *call, title: PeekCall, allOf: [*Keyed], properties: {call: {const: /queue/peek}}},
  {<<: *call, title: PushCall, allOf: [*Push], properties: {call: {const: /queue/push}}},
  {<<: *call, title: PopCall, allOf: [*Pop], properties: {call: {const: /queue/pop}}},
  {<<: *call, title: AckCall, allOf: [*Ack], properties: {call: {const: /queue/ack}}},
  {<<: *call, title: NackCall, allOf: [*Nack], properties: {call: {const: /queue/nack}}},
  {<<: *call, title: ExtendCall, allOf: [*Extend], properties: {call: {const: /queue/extend}}},
  {<<: *call, title: StepCall, allOf: [*Step],
   properties: {call: {const: /queue/step}}},
  {<<: *call, title: SignalCall, allOf: [*Signal],
   properties: {call: {const: /queue/signal}}},
  {<<: *call, title: MoveCall, allOf: [*Move],
   properties: {call: {const: /queue/move}}},
  {<<: *call, title: RemoveCall, allOf: [*Remove],
   properties: {call: {const: /queue/remove}}},
  {<<: *call, title: PurgeCall, allOf: [*Keyed],
   properties: {call: {const: /queue/purge}}},
  {<<: *call, title: JobBatchNewCall, allOf: [*BatchCreate],
   properties: {call: {const: /queue/batch/new}}},
  {<<: *call, title: JobBatchSealCall, allOf: [*Keyed],
   properties: {call: {const: /queue/batch/seal}}},
  {<<: *call, title: JobBatchCancelCall, allOf: [*Keyed],
   properties: {call: {const: /queue/batch/cancel}}},
  {<<: *call, title: JobBatchDeleteCall, allOf: [*Keyed],
   properties: {call: {const: /queue/batch/delete}}},
  {<<: *call, title: PublishCall, allOf: [*Publish], properties: {call: {const: /events}}},
  {<<: *call, title: CheckCall, additionalProperties: false,
   description: 'Has `lock` and `fence`, or `key` and at least one condition.',
   properties: {call: {const: /check}, key: *Key, of: *Kind, exists: *if_exists, index: *if_index,
                value: {oneOf: [*Value, {type: integer, format: int64}]}, encoding: *Encoding,
                lock: *Key, fence: *Fence}}]
      responses:
        <<: *write_results
        '200':
          <<: *applied
          content:
            application/json:
              example: {index: 21, results: [{}, {}, {key: sold, new_value: 1, text: '1'}, {}]}
              schema:
                title: TransactionResponse
                type: object  # within an `allOf`, generators would not find the type of the items
                required: [index, results]
                properties:
                  index: *Index
                  results:
                    type: array
                    items:
                      # Not a union, whose branches generated clients cannot tell apart.
                      anyOf:
                        - title: Result
                          description: >-
                            The response of the call at the same place. That of a write has no
                            `index`. A read that finds nothing has `null`.
                          type: object
                          properties:
                            <<: [*queue_length, *pushed, *popped_item, *popped, *done, *moved,
                                 *signalled]
                            data: *Value
                            # Without a type: for Jackson, a number would match both choices.
                            value: {description: 'A string, or the number of a counter.'}
                            text: *text
                            new_value: *Count
                            ttl: *Seconds
                            evict: *Evict
                            fence: *Fence
                            deleted: *Count
                            removed: *Count
                            cancelled: *cancelled
                        - {type: 'null'}
        '404':
          description: A call needs a cache entry, a queue, a job or a batch that does not exist.
          content: {application/json: {schema: {title: MissingError, allOf: [*Error], properties: {
            error_type: {enum: [NOT_FOUND, QUEUE_NOT_FOUND, QUEUE_EMPTY]},
            reason: {enum: [key, paused, max_leased, blocked, expiring, rate_limit, fair_limit]}}}}}
        '409':
          description: A check or a call was refused.
          content: {application/json: {schema: {title: RefusedError, allOf: [*Error], properties: {
            error_type: {enum: [CONFLICT, NOT_A_NUMBER, OVERFLOW, LOCK_LOST, LEASE_LOST]},
            reason: {enum: [exists, missing, differs, below_zero, held, no_dead, ended, cancelled,
                            unread, unindexed, parent]}}}}}

  /pipeline:
    post:
      security: [token: []]
      operationId: callMany
      tags: [transactions]
      summary: Make many calls, each of which succeeds or fails alone
      description: >-
        Each call needs its own right. Acquisitions, calls that wait, pops without a `lease`,
        streams, blobs and admin calls get 400 as their result.
      requestBody:
        required: true
        content:
          application/json:
            example:
              do:
                - {call: /set, body: {key: colour, value: blue}, idempotency_key: 7f3a9c1e}
                - {call: '/get?key=size'}
            schema:
              title: PipelineRequest
              type: object
              required: [do]
              additionalProperties: false
              properties:
                do:
                  type: array
                  minItems: 1
                  maxItems: 1000
                  items:
                    title: PipelineCall
                    description: If it is malformed, its result has the status 400.
                    type: object
                    required: [call]
                    properties:
                      call: {type: string, description: 'A path, with its query for a GET.'}
                      body: {type: object, description: The body of a POST.}
                      idempotency_key: {type: string,
                                        description: The text of the header `Idempotency-Key`.}
                      slot: {type: string, description: The text of the header `Idempotency-Slot`.}
                      ends: {type: string, x-since: 2.0.0,
                             description: The text of the header `Idempotency-Ends`.}
                ordered:
                  type: boolean
                  default: false
                  x-since: 2.0.0
                  description: >-
                    A call gets 409 SKIPPED unless the one before it has succeeded. The calls must
                    be only pushes, or only publishes, each with a `slot`.
      responses:
        <<: *write_results
        '200':
          description: Every call has its result, which may be an error.
          headers: {Insi-Level: *InsiLevel, Preference-Applied: *PreferenceApplied}
          content:
            application/json:
              example:
                results:
                  - {status: 200, body: {index: 22}}
                  - {status: 200, body: {data: large, index: 9}}
              schema:
                title: PipelineResponse
                type: object
                required: [results]
                properties:
                  results:
                    type: array
                    items:
                      title: PipelineResult
                      description: What the call at the same place would have answered alone.
                      type: object
                      required: [status, body]
                      properties:
                        status: {type: integer}
                        body: {type: object, additionalProperties: true}
                        replayed: {type: boolean, description: As `Idempotency-Replayed`.}
                        retry_after: {type: integer, description: As `Retry-After`.}

  # ---- blobs -----------------------------------------------------------------------------------
  /blobs/{key}:
    parameters:
      - name: key
        in: path
        required: true
        description: Percent-encoded. Slashes may stand for themselves.
        schema: *Key
    get:
      security: &downloader [token: [read], queryToken: [read]]
      operationId: getBlob
      tags: [blobs]
      summary: Download a blob, or a range of it
      parameters: [*IfMatch, *IfNoneMatch, *Range, *IfRange, *Consistency]
      responses: &download
        <<: *errors
        '200':
          description: The blob, with the `Content-Type` of its upload.
          headers: &blob_headers
            <<: &cache_headers {<<: *read_headers, ETag: *ETag, Cache-Control: *CacheControl}
            Content-Disposition: *ContentDisposition
          content: &blob {application/octet-stream: {schema: *bytes}, '*/*': {schema: *bytes}}
        '206':
          description: The range.
          headers: {<<: *blob_headers, Content-Range: *ContentRange}
          content: *blob
        '304': &cached {description: The ETag is in `If-None-Match`., headers: *cache_headers}
        '404': *NotFound
        '412': *WrongTag
        '416': *BadRange
    head:
      security: *downloader
      operationId: statBlob
      tags: [blobs]
      summary: Get the ETag, `Content-Length` and `Content-Type` of a blob
      parameters: [*IfMatch, *IfNoneMatch, *Consistency]
      responses:
        '200': {description: The blob exists., headers: *blob_headers}
        '304': *cached
        4XX: &as_get {description: 'As for GET, without a body.'}
        5XX: *as_get
    put:
      <<: *write
      operationId: putBlob
      tags: [blobs]
      summary: Upload a blob
      description: The blob keeps the `Content-Type` of the request, up to 255 characters.
      parameters: [*IfMatch, *IfNoneMatch, *ContentDigest, *ContentMd5, *KeptDisposition,
                   *KeptCacheControl, &blob_key {<<: *IdempotencyKey, x-since: 2.0.0},
                   &blob_slot {<<: *IdempotencySlot, x-since: 2.0.0}, *IdempotencyEnds]
      requestBody:
        description: Up to `limits.maxBlob` bytes (1 GiB by default), of any type.
        content: {application/octet-stream: {schema: *bytes}}
      responses:
        <<: *write_results
        '200': &uploaded {<<: *Written, headers: {<<: *read_headers, ETag: *ETag}}
        '412': *WrongTag
    delete:
      <<: *write
      operationId: deleteBlob
      tags: [blobs]
      summary: Delete a blob, if it exists
      parameters: [*IfMatch, *IfNoneMatch, *blob_key, *blob_slot, *IdempotencyEnds]
      responses: {<<: *unkeyed_results, '412': *WrongTag, '422': *KeyReused}
  /blobs:
    get:
      <<: *list
      operationId: listBlobs
      tags: [blobs]
      summary: List blobs in the byte order of their keys
      responses:
        <<: *errors
        '200':
          <<: *found
          content:
            application/json:
              schema:
                title: BlobPage
                allOf: [*Page]
                properties:
                  data:
                    type: array
                    items:
                      title: BlobInfo
                      type: object
                      required: [key, bytes, content_type, index]
                      properties:
                        {key: *Key, bytes: *Count, content_type: {type: string}, index: *Index,
                         content_disposition: &stored {type: string},
                         cache_control: *stored}

  # ---- API keys and limits ---------------------------------------------------------------------
  /admin/api/create:
    post:
      <<: *admin
      operationId: createApiKey
      tags: [keys]
      summary: Create an API key
      description: >-
        Without `scope`, the key gets a new, empty one. If `scope` is the id of a key, the
        restrictions that are left out come from that key. With `hash`, `key` is empty.
      requestBody:
        required: true
        content:
          application/json:
            example: {key_name: shop}
            schema:
              title: ApiKeyCreateRequest
              type: object
              required: [key_name]
              properties:
                key_name: {type: string, minLength: 1, maxLength: 128}
                scope: *ScopeOrKeyId
                rights: {type: array, minItems: 1, items: *Right, description: All by default.}
                prefix: {<<: *Key, description: It can use only keys and topics that begin so.}
                expires_in: {<<: *Duration, maximum: 315360000, description: Never by default.}
                limits:
                  title: ScopeLimits
                  description: For a new scope. `limits.newScope` fills in those that are missing.
                  type: [object, 'null']
                  additionalProperties: false
                  properties: &limits
                    value_bytes: &limit {<<: *Count, type: [integer, 'null']}
                    cache_bytes: *limit
                    queue_bytes: *limit
                    blob_bytes: *limit
                    event_bytes: *limit
                    requests_per_second: {<<: *limit, minimum: 1}
                    subscribers: *limit
                hash: &ApiKeyHash
                  type: string
                  pattern: '^[0-9a-f]{64}$'
                  description: The SHA-256 of an API key, with which it can be created again.
      responses:
        <<: *unkeyed_results
        '200':
          <<: *found
          content:
            application/json:
              schema:
                title: CreatedApiKey
                allOf: [*Indexed]
                required: [key_name, key, id]
                properties:
                  key_name: {type: string}
                  key: &secret {type: string, description: The token. No other response shows it.}
                  id: *ApiKeyId
        '404': *NotFound
        '409': *Exists
  /admin/api/revoke:
    post:
      <<: *admin
      operationId: revokeApiKey
      tags: [keys]
      summary: End an API key, and keep its data
      requestBody:
        required: true
        content:
          application/json:
            schema: &ApiKeyTarget
              title: ApiKeyTarget
              description: Names an API key by its `id`, or by the whole `key`.
              type: object
              properties: {id: *ApiKeyId, key: {type: string, minLength: 1}}
      responses: {<<: *unkeyed_results, '404': *NotFound}
  /admin/api/delete:
    post:
      <<: *admin
      operationId: deleteApiKey
      tags: [keys]
      summary: Delete an API key or a scope, with all its data
      description: Without `data`, an `id` gets 400, and a `key` is only revoked.
      requestBody:
        required: true
        content:
          application/json:
            schema:
              title: ApiKeyDeleteRequest
              allOf: [*ApiKeyTarget]
              properties:
                scope: *Scope
                data: {type: boolean,
                       description: Deletes the data and all keys of the scope. `false` gets 400.}
      responses:
        <<: *unkeyed_results
        '200':
          <<: *found
          content:
            application/json:
              schema:
                title: DeletedApiKey
                allOf: [*Indexed]
                properties:
                  data_kept: {type: boolean, x-since: 2.0.0, description: The key was only revoked.}
        '404': *NotFound
        '409': *Exists
  /admin/api/list:
    get:
      <<: *admin
      operationId: listApiKeys
      tags: [keys]
      summary: List API keys, oldest first
      parameters:
        - {name: limit, in: query, schema: {type: integer, minimum: 1, maximum: 1000}}
        - {name: after, in: query, description: The last `next`., schema: {type: string}}
        - *Consistency
        - {name: hashes, in: query, description: Each key has its `hash`., schema: {type: boolean}}
      responses:
        <<: *errors
        '200':
          <<: *found
          content:
            application/json:
              schema:
                title: ApiKeyPage
                allOf: [*Page]
                properties:
                  data:
                    type: array
                    items:
                      title: ApiKey
                      type: object
                      required:
                        [key_name, scope, created_at, id, rights, prefix, expires_at, last_used_at]
                      properties:
                        key_name: {type: string}
                        scope: *Scope
                        id: {type: [string, 'null'], description: Null for a scope without keys.}
                        last_key_name: {type: string, description: Only for a scope without keys.}
                        alias_of: *ApiKeyId
                        hash: *ApiKeyHash
                        rights: {type: array, items: *Right}
                        prefix: *Prefix
                        created_at: &date {type: [string, 'null'], format: date-time}
                        expires_at: *date
                        last_used_at: *date
  /token:
    post:
      security: [token: [api_key]]
      operationId: createToken
      tags: [keys]
      summary: Sign a short-lived token that is narrower than this API key
      description: >-
        Nothing is stored. The token ends with its API key at the latest. It needs `topics`, or both
        `rights` and `prefix`, or `all`.
      parameters: [*Consistency]
      requestBody:
        required: true
        content:
          application/json:
            example: {expires_in: 600, topics: [user/7/*, news]}
            schema:
              title: TokenRequest
              type: object
              required: [expires_in]
              additionalProperties: false
              properties:
                expires_in: {<<: *Seconds, minimum: 1, maximum: 86400}
                rights: {type: array, minItems: 1, items: *Right}
                all: {type: boolean, default: false, x-since: 2.0.0,
                      description: Rights and a prefix that are left out come from the key.}
                prefix: {<<: *Key, description: It must begin with the key's own.}
                topics:
                  description: >-
                    Topics, or prefixes followed by `*`, of 2 KiB together. The token can then only
                    subscribe to these.
                  type: array
                  minItems: 1
                  maxItems: 16
                  items: {<<: *Key, maxLength: 481}
                subject:
                  type: string
                  minLength: 1
                  maxLength: 128
                  description: Names the visitor in audit lines. Its tokens share their counts.
                limits:
                  title: TokenLimits
                  description: What the visitor may use at each node, within the scope's limits.
                  type: object
                  minProperties: 1
                  additionalProperties: false
                  properties:
                    subscribers: {type: integer, format: int64, minimum: 1}
                    requests_per_second: {type: integer, format: int64, minimum: 1}
      responses:
        <<: *errors
        '200':
          <<: *found
          content:
            application/json:
              schema:
                title: CreatedToken
                type: object
                required: [token, expires_at]
                properties: {token: {type: string}, expires_at: {type: string, format: date-time}}
  /alias/set:
    get:
      security: &main_key [token: [main_key]]
      operationId: createAlias
      tags: [keys]
      summary: Create another API key that equals this one, and ends with it
      responses:
        <<: *errors
        '200':
          <<: *found
          content:
            application/json:
              schema:
                title: CreatedAlias
                allOf: [*Indexed]
                required: [alias, id]
                properties: {alias: *secret, id: *ApiKeyId}
        '404': *NotFound
        '409': *Exists
        '507': *Full
  /alias/list:
    get:
      security: *main_key
      operationId: listAliases
      tags: [keys]
      summary: List the ids of this API key's aliases
      parameters: [*Consistency]
      responses:
        <<: *errors
        '200':
          <<: *found
          content:
            application/json:
              schema: &Aliases
                title: Aliases
                type: object
                required: [aliases]
                properties: {aliases: {type: array, items: *ApiKeyId}}
  /alias/delete:
    post:
      security: *main_key
      operationId: deleteAlias
      tags: [keys]
      summary: End an alias of this API key
      requestBody: &alias_body
        required: true
        content:
          application/json:
            schema:
              title: AliasTarget
              type: object
              required: [alias]
              properties: {alias: *ApiKeyOrId}
      responses: {<<: *unkeyed_results, '404': *NotFound}
  /admin/limits:
    post:
      <<: *admin
      operationId: setLimits
      tags: [keys]
      summary: Set limits of a scope
      description: A limit that is missing stays as it is, and `null` removes one.
      requestBody:
        required: true
        content:
          application/json:
            schema:
              title: LimitsRequest
              type: object
              required: [scope]
              additionalProperties: false
              properties:
                scope: *ScopeOrKeyId
                <<: *limits
      responses: {<<: *unkeyed_results, '404': *NotFound}
  /limits:
    get:
      security: [token: []]
      operationId: getLimits
      tags: [keys]
      summary: Show the limits of a scope, and its use
      description: This is the response to an API key. A short-lived token gets no use.
      parameters:
        - {name: scope, in: query, description: Needs the root token., schema: *ScopeOrKeyId}
        - *Consistency
      responses:
        <<: *errors
        '200': &account
          <<: *found
          content:
            application/json:
              schema: &Account
                title: Account
                type: object
                required: [scope, limits, use, usage, max_limits]
                properties:
                  scope: *Scope
                  limits: {title: Limits, type: object, properties: *limits}
                  use:
                    title: Use
                    type: object
                    properties: {value_bytes: *Count, cache_bytes: *Count, queue_bytes: *Count,
                                 blob_bytes: *Count, event_bytes: *Count, subscribers: *Count}
                  counting: {type: boolean, description: '`use` is incomplete after an upgrade.'}
                  usage: &GoLimits
                    title: GoLimits
                    description: >-
                      The same numbers for clients of the Go INSI. 2^63-1 means no limit. In a
                      request, `null` changes nothing, and the data limit is 1 or more.
                    type: object
                    properties: {bytes_on_disk: *limit, bytes_in_memory: *limit,
                                 events_emitted: *limit, subscribers: *limit,
                                 rate_per_second_data_limit: *limit,
                                 rate_per_second_event_limit: *limit}
                  max_limits: *GoLimits
        '404': *NotFound

  # ---- cluster ---------------------------------------------------------------------------------
  /admin/cluster:
    get:
      <<: *admin
      operationId: getCluster
      tags: [cluster]
      summary: Show the members, and the state of this node
      responses:
        <<: *errors
        '200':
          <<: *found
          content:
            application/json:
              schema:
                title: Cluster
                type: object
                required: [cluster_id, leader, term, members, node, level]
                properties:
                  cluster_id: {type: string}
                  leader: &leader {type: string, description: Empty if there is none.}
                  term: *Count
                  level: &figure {<<: *limit, description: Null while unknown.}
                  members:
                    type: array
                    items:
                      title: Member
                      type: object
                      required: [id, raft_address, http_address, role, state, match_index, lag]
                      properties:
                        id: *NodeId
                        raft_address: {type: string}
                        http_address: {type: string}
                        role: {type: string, enum: [voter, learner]}
                        state: {type: string, enum: [leader, follower, unreachable]}
                        match_index: *Index
                        lag: *Count
                        version: {type: [string, 'null']}
                        level: *figure
                        data_bytes: *figure
                        snapshot_age_seconds: *figure
                        memory_bytes: *figure
                        reads_per_second: *figure
                        read_p50_us: *figure
                        read_p99_us: *figure
                        writes_per_second: *figure
                        write_p50_us: *figure
                        write_p99_us: *figure
                        storage_on_disk: &on_disk
                          <<: *limit
                          description: 1 if this map is on the disk, else 0. Null while unknown.
                        cacheq_on_disk: *on_disk
                        events_on_disk: *on_disk
                        history_seconds:
                          <<: *limit
                          description: How far back its history reaches. Null without one.
                        archive_age_seconds:
                          <<: *limit
                          description: How far the archive is behind, as this member last heard.
                  rescue:
                    title: Rescue
                    type: object
                    description: Only on a rescue node.
                    required: [before, date]
                    properties: {before: *Index, date: {type: string, format: date-time}}
                  node:
                    title: NodeState
                    type: object
                    required: [id, commit_index, workers]
                    properties:
                      id: *NodeId
                      commit_index: *Index
                      workers:
                        type: object
                        properties:
                          storage: &WorkerState
                            title: WorkerState
                            type: object
                            required: [applied_index, state_hash]
                            properties: {applied_index: *Index, state_hash: {type: string}}
                          cacheq: *WorkerState
                          events: *WorkerState
  /admin/cluster/join:
    post:
      <<: *admin
      operationId: addMember
      tags: [cluster]
      summary: Add a node
      requestBody:
        required: true
        content:
          application/json:
            schema:
              title: JoinRequest
              type: object
              required: [id, raft_address]
              properties: {id: *NodeId, raft_address: *RaftAddress}
      responses: &change {<<: *post_errors, '200': *Ok, '404': *NotFound, '409': *Unchangeable}
  /admin/cluster/remove:
    post:
      <<: *admin
      operationId: removeMember
      tags: [cluster]
      summary: Remove a node
      requestBody: &member_body
        required: true
        content:
          application/json:
            schema: {title: MemberTarget, type: object, required: [id], properties: {id: *NodeId}}
      responses: *change
  /admin/cluster/transfer:
    post:
      <<: *admin
      operationId: transferLeadership
      tags: [cluster]
      summary: Make a node the leader
      requestBody: *member_body
      responses: *change
  /admin/backup:
    get:
      <<: *admin
      operationId: getBackup
      tags: [cluster]
      summary: Download the state of the whole cluster
      description: The node first makes a snapshot, which can take minutes.
      parameters: [*Consistency]
      responses:
        <<: *errors
        '200':
          <<: *found
          description: The backup. It is worthless if it ends short of its `Content-Length`.
          content: {application/octet-stream: {schema: *bytes}}
        '507': *Full
  /admin/log:
    get:
      <<: *admin
      operationId: getLog
      tags: [cluster]
      summary: Read committed entries of the log, for an archive
      parameters:
        - name: from
          in: query
          description: The first entry. If the node's log lacks it, the response has none.
          schema: {type: integer, format: int64, minimum: 0, maximum: 9223372036854775807}
        - name: archived
          in: query
          description: The Unix time up to which the caller's archive is complete.
          schema: {type: integer, format: int64, minimum: 0, maximum: 9223372036854775807}
        - *Consistency
      responses:
        <<: *errors
        '200':
          <<: *found
          description: The cluster's id, the log's bounds, and about 1 MiB of entries.
          content: {application/octet-stream: {schema: *bytes}}

  # ---- node ------------------------------------------------------------------------------------
  /ping:
    get:
      security: [token: []]
      operationId: ping
      tags: [node]
      summary: Show the node, and what the token may do
      responses:
        <<: *errors
        '200':
          <<: *found
          content:
            application/json:
              schema:
                title: Pong
                allOf: [*Status]
                required: [entity, node, leader, uptime, role, rights]
                properties:
                  entity: {type: string, description: 'The name of the API key, or `root`.'}
                  node: *NodeId
                  leader: *leader
                  uptime: {type: string, examples: [2h3m4s]}
                  role: {type: string, enum: [root, tenant]}
                  rights: {type: string, examples: ['read,write']}
                  prefix: *Key
  /healthz:
    get:
      <<: *public
      operationId: getHealth
      tags: [node]
      summary: Show that the gateway handles requests
      responses:
        '200':
          description: It does.
          headers: &node_headers
            <<: *read_headers
            Insi-Node: {required: true, schema: *NodeId}
            Insi-Learner: {description: Present while the node has no vote., schema: {type: string}}
            Insi-Absent: {description: Voters that it cannot reach., schema: {type: string}}
          content:
            application/json:
              schema:
                title: Health
                allOf: [*Status]
                properties:
                  level: *Count
                  level_known: {type: boolean, description: False while `level` is missing.}
        '400': *BadRequest
  /readyz:
    get:
      <<: *public
      operationId: getReadiness
      tags: [node]
      summary: Show whether the node can serve reads and writes
      parameters:
        - *Consistency
        - name: role
          in: query
          description: With `leader`, every other node answers 503.
          schema: {type: string, enum: [leader]}
      responses:
        '200': {<<: *Ok, headers: *node_headers}
        '400': *BadRequest
        '429': *RateLimited
        '500': *Internal
        '503': *Unavailable
  /metrics:
    get:
      <<: *admin
      operationId: getMetrics
      tags: [node]
      summary: Get the node's numbers for Prometheus
      description: On `adminBinding` it needs no token.
      responses:
        <<: *errors
        '200': {<<: *found, content: {text/plain: {schema: {type: string}}}}
  /openapi.json:
    get:
      <<: *public
      operationId: getOpenApi
      tags: [node]
      summary: Get this document
      responses:
        '200': {<<: *found, content: {application/json: {schema: {type: object}}}}
        '400': *BadRequest
  /console:
    servers:
      - url: /
    get:
      <<: *public
      operationId: getConsole
      tags: [node]
      summary: Open the console in a browser
      responses:
        '200': {<<: *found, content: {text/html: {schema: {type: string}}}}
        '400': *BadRequest

  # ---- for clients of the Go INSI --------------------------------------------------------------
  /join:
    get:
      <<: *admin
      operationId: goJoin
      tags: [compatibility]
      summary: Add a node, unless it is a member at this address
      parameters:
        - {name: followerId, in: query, required: true, schema: *NodeId}
        - {name: followerAddr, in: query, required: true, schema: *RaftAddress}
        - *Consistency
      responses: *change
  /admin/metrics/ops:
    get:
      <<: *admin
      operationId: goGetRates
      tags: [compatibility]
      summary: Show the requests per second at this node
      responses:
        <<: *errors
        '200':
          <<: *found
          content:
            application/json:
              schema:
                title: GoRates
                type: object
                properties: {op_vs: &rate {type: number, format: double}, op_cache: *rate,
                             op_events: *rate, op_subscribers: *rate, op_blobs: *rate,
                             op_system: *rate}
  /events/purge:
    post: &purge
      <<: *write
      operationId: goPurge
      parameters: []
      tags: [compatibility]
      summary: End the event subscriptions of this token at this node
      responses:
        <<: *post_errors
        '200':
          <<: *found
          content:
            application/json:
              schema:
                title: GoPurged
                type: object
                required: [success, disconnected_sessions, key_uuid]
                properties:
                  success: {type: boolean}
                  disconnected_sessions: *Count
                  key_uuid: {type: string}
  /events/shake:
    post: {<<: *purge, operationId: goShake}
  /admin/limits/set:
    post:
      <<: *admin
      operationId: goSetLimits
      tags: [compatibility]
      summary: Set limits of an API key's scope
      requestBody:
        required: true
        content:
          application/json:
            schema:
              title: GoLimitsRequest
              type: object
              required: [api_key, limits]
              properties: {api_key: *ApiKeyOrId, limits: *GoLimits}
      responses: {<<: *unkeyed_results, '404': *NoApiKey}
  /admin/limits/get:
    post:
      <<: *admin
      operationId: goGetLimits
      tags: [compatibility]
      summary: Show the limits of an API key's scope
      requestBody:
        required: true
        content:
          application/json:
            schema: {title: GoKeyTarget, type: object, required: [api_key],
                     properties: {api_key: *ApiKeyOrId}}
      responses: {<<: *post_errors, '200': *account, '404': *NoApiKey}
  /admin/insight/entity:
    post:
      <<: *admin
      operationId: goGetEntity
      tags: [compatibility]
      summary: Show an API key with its aliases and limits
      requestBody:
        required: true
        content:
          application/json:
            schema: {title: GoEntityTarget, type: object, required: [root_api_key],
                     properties: {root_api_key: *ApiKeyOrId}}
      responses: &entity
        <<: *post_errors
        '200':
          <<: *found
          content:
            application/json:
              schema:
                title: GoEntityResponse
                type: object
                required: [entity]
                properties:
                  entity: &GoEntity
                    title: GoEntity
                    allOf: [*Aliases]
                    required: [root_api_key, key_uuid, data_scope_uuid, usage]
                    properties: {root_api_key: {type: string}, key_uuid: {type: string},
                                 data_scope_uuid: *Scope, usage: *Account}
        '404': *NoApiKey
  /admin/insight/entity_by_alias:
    post:
      <<: *admin
      operationId: goGetEntityByAlias
      tags: [compatibility]
      summary: Show the API key that has this alias
      requestBody: *alias_body
      responses: *entity
  /admin/insight/entities:
    post:
      <<: *admin
      operationId: goListEntities
      tags: [compatibility]
      summary: List API keys with their aliases and limits, oldest first
      requestBody:
        required: true
        content:
          application/json:
            schema:
              title: GoEntitiesRequest
              type: object
              properties: {offset: *Count, limit: {<<: *Count, description: 0 means all.}}
      responses:
        <<: *post_errors
        '200':
          <<: *found
          content:
            application/json:
              schema:
                title: GoEntities
                type: object
                required: [entities]
                properties: {entities: {type: array, items: *GoEntity}}
  /blob/set:
    post:
      <<: *write
      operationId: goUploadBlob
      tags: [compatibility]
      summary: Upload a blob in a form
      description: A digest is that of the whole form.
      parameters: [*ContentDigest, *ContentMd5]
      requestBody:
        required: true
        content:
          multipart/form-data:
            schema: {type: object, required: [key, blob], properties: {key: *Key, blob: *bytes}}
      responses: {<<: *unkeyed_results, '200': *uploaded}
  /blob/get:
    get:
      security: *downloader
      operationId: goGetBlob
      tags: [compatibility]
      summary: Download a blob, or a range of it
      parameters: [*KeyInQuery, *IfMatch, *IfNoneMatch, *Range, *IfRange, *Consistency]
      responses: *download
  /blob/delete:
    post:
      <<: *write
      operationId: goDeleteBlob
      tags: [compatibility]
      summary: Delete a blob, if it exists
      requestBody: *key_body
      responses: *write_results
  /blob/iterate/prefix:
    get:
      <<: *read
      operationId: goListBlobs
      tags: [compatibility]
      summary: List the keys of blobs
      description: It ignores a `*` at the end of the prefix, and a `limit` of 0.
      parameters:
        - *PagePrefix
        - {name: limit, in: query, schema: {<<: *page_limit, minimum: 0}}
        - *PageAfter
        - *PageOffset
        - *Consistency
      responses:
        <<: *errors
        '200':
          <<: *found
          content:
            application/json:
              schema:
                {title: GoBlobPage, allOf: [*Page], properties: {data: {type: array, items: *Key}}}
