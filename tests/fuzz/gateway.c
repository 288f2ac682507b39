/* gateway.c - what clients send. */
#include <h2o.h>
#include <stdlib.h>

#include "base/model/journal.h"
#include "base/utf8.h"
#include "procs/gateway/http/form.h"
#include "procs/gateway/http/framing.h"
#include "procs/gateway/http/http_request.h"
#include "procs/gateway/http/query.h"
#include "procs/gateway/json/job_headers.h"
#include "procs/gateway/json/job_journal.h"
#include "procs/gateway/json/parse.h"
#include "procs/gateway/json/write.h"
#include "procs/gateway/request/spelling.h"
#include "procs/gateway/streams/websocket.h"
#include "tests/fuzz/fuzz.h"

#define BUFFER_BYTES (16ul << 20)
#define COUNT(array) (sizeof(array) / sizeof((array)[0]))

static void give_texts(const char *const texts[], size_t count, void (*add)(struct slice seed))
{
    for (size_t i = 0; i < count; i++)
        add(slice_text(texts[i]));
}

/* ---- the JSON of a request ---- */

static enum json_verdict parse(struct json_parser *body, size_t piece)
{
    enum json_verdict verdict;
    do
        verdict = json_parse(body, piece);
    while (verdict == JSON_UNFINISHED);
    return verdict;
}

static void write_value(struct buf *out, const struct json_value *value);

/* Names may need escapes here, so the text gets its commas and colons without the writer. */
static void write_string(struct buf *out, struct slice text)
{
    struct buf string;
    buf_init(&string, out->max);
    json_put_string(&string, NULL, text);
    CHECK(string.error == 0 && buf_append(out, string.data, string.len) == 0);
    buf_fini(&string);
}

static void write_items(struct buf *out, const struct json_value *value)
{
    const struct json_value *end = json_next(value);
    bool is_object = value->kind == JSON_KIND_OBJECT;
    const char *mark = is_object ? "{" : "[";
    for (const struct json_value *at = value + 1; at < end; at = json_next(at)) {
        CHECK(buf_append_text(out, mark) == 0);
        write_value(out, at);
        mark = is_object && *mark != ':' ? ":" : ",";
    }
    if (value + 1 == end)
        CHECK(buf_append_text(out, mark) == 0);
    CHECK(buf_append_text(out, is_object ? "}" : "]") == 0);
}

static void write_value(struct buf *out, const struct json_value *value)
{
    switch ((enum json_kind)value->kind) {
    case JSON_KIND_NULL:
        CHECK(buf_append_text(out, "null") == 0);
        return;
    case JSON_KIND_FALSE:
        CHECK(buf_append_text(out, "false") == 0);
        return;
    case JSON_KIND_TRUE:
        CHECK(buf_append_text(out, "true") == 0);
        return;
    case JSON_KIND_INTEGER:
        CHECK(buf_printf(out, "%ld", value->integer) == 0);
        return;
    case JSON_KIND_REAL:
        CHECK(buf_printf(out, "%.17e", value->real) == 0);
        return;
    case JSON_KIND_STRING:
        write_string(out, value->text);
        return;
    default:
        write_items(out, value);
    }
}

/* Parses the text and writes it again. False: the parser refuses it. */
static bool rewrite_body(struct buf *out, struct slice text, size_t piece)
{
    struct json_parser body;
    h2o_mem_pool_t pool;
    char reason[JSON_REASON_BYTES];
    char *copy = mem_copy(text.data, text.len);
    h2o_mem_init_pool(&pool);
    json_parse_begin(&body, &pool, copy, text.len);
    bool is_good = parse(&body, piece) == JSON_OK;
    if (is_good)
        write_value(out, json_root(&body));
    else
        json_reason(&body, reason);
    h2o_mem_clear_pool(&pool);
    free(copy);
    return is_good;
}

static void try_body(struct slice input)
{
    struct buf first, second;
    buf_init(&first, BUFFER_BYTES);
    buf_init(&second, BUFFER_BYTES);
    bool is_good = rewrite_body(&first, input, 1 + input.len % 20);
    CHECK(rewrite_body(&second, input, SIZE_MAX) == is_good);
    CHECK(slice_equal(buf_slice(&first), buf_slice(&second)));
    if (is_good) {
        buf_clear(&second);
        CHECK(rewrite_body(&second, buf_slice(&first), SIZE_MAX));
        CHECK(slice_equal(buf_slice(&first), buf_slice(&second)));
    }
    buf_fini(&first);
    buf_fini(&second);
}

static void give_bodies(void (*add)(struct slice seed))
{
    static const char *const texts[] = {
        "{\"key\":\"a\",\"value\":{\"list\":[1,-2.5e3,true,false,null,{}],\"t\":\"\\u00e9\\n\"}}",
        "{\"topic\":\"orders/7\",\"data\":[ \"\\ud83d\\ude00\" , 18446744073709551616 ]}",
        "{\"items\":[{\"key\":\"a\",\"value\":\"1\"},{\"key\":\"b\",\"value\":\"\xc3\xa9\"}]}"};
    give_texts(texts, COUNT(texts), add);
}

/* ---- the headers of a job ---- */

/* Answers copy the stored form unchecked, so it must be the client's object, and no longer. */
static void try_headers(struct slice input)
{
    struct json_parser body;
    struct buf stored, wanted;
    h2o_mem_pool_t pool;
    char *copy = mem_copy(input.data, input.len);
    h2o_mem_init_pool(&pool);
    buf_init(&stored, LIMIT_JOB_HEADERS_JSON_BYTES);
    buf_init(&wanted, BUFFER_BYTES);
    json_parse_begin(&body, &pool, copy, input.len);
    if (parse(&body, SIZE_MAX) == JSON_OK && job_headers_check(json_root(&body)) == NULL) {
        job_headers_write(&stored, json_root(&body));
        write_value(&wanted, json_root(&body));
        CHECK(slice_equal(stored.len > 0 ? buf_slice(&stored) : slice_text("{}"),
                          buf_slice(&wanted)));
        CHECK(stored.len <= input.len);
    }
    buf_fini(&stored);
    buf_fini(&wanted);
    h2o_mem_clear_pool(&pool);
    free(copy);
}

static void give_headers(void (*add)(struct slice seed))
{
    static const char *const texts[] = {"{ }", "{\"a\":\"\",\"[\\\"{\":\"\\u0000\\n\xc3\xa9:\"}",
                                        "{\"a\":{\"b\":\"c\"},\"\":1}"};
    give_texts(texts, COUNT(texts), add);
}

/* ---- the entries of a journal ---- */

/* Appends the stored form of an entry. False: the text is not an entry. */
static bool store_entry(struct buf *out, struct slice text)
{
    struct json_parser body;
    struct job_entry entry;
    h2o_mem_pool_t pool;
    char *copy = mem_copy(text.data, text.len);
    h2o_mem_init_pool(&pool);
    json_parse_begin(&body, &pool, copy, text.len);
    const bool is_good = parse(&body, SIZE_MAX) == JSON_OK &&
                         job_journal_check_item(json_root(&body), &entry) == NULL;
    if (is_good) {
        struct journal_size size = {};
        CHECK(job_journal_write(out, &entry) == 0);
        journal_measure(buf_slice(out), &size);
        CHECK(size.signals == entry.is_signal && size.steps == !entry.is_signal);
        CHECK(journal_has(buf_slice(out), buf_slice(out)) ==
              (!entry.is_signal || entry.unique.len > 0));
    }
    h2o_mem_clear_pool(&pool);
    free(copy);
    return is_good;
}

/* A copy pushes the entries that it has read, so they must come out the same again. */
static void try_entry(struct slice input)
{
    struct buf first, second;
    buf_init(&first, BUFFER_BYTES);
    buf_init(&second, BUFFER_BYTES);
    if (store_entry(&first, input)) {
        CHECK(store_entry(&second, buf_slice(&first)));
        CHECK(slice_equal(buf_slice(&first), buf_slice(&second)));
    }
    buf_fini(&first);
    buf_fini(&second);
}

static void give_entries(void (*add)(struct slice seed))
{
    static const char *const texts[] = {
        "{\"value\":\" [1e5,{\\\"a\\\":null}]\\n\",\"step\":\"a\\n,\\\"value\\\":\"}",
        "{\"signal\":\",\\\"unique\\\":\",\"value\":\"-0.5\",\"step\":null}",
        "{\"signal\":\"\xc3\xa9\",\"unique\":\"\\u0000\",\"value\":\"\\\"\\\\ud800\\\"\"}"};
    give_texts(texts, COUNT(texts), add);
}

/* ---- data that travels unchanged ---- */

static bool take_members(struct buf *out, struct slice text)
{
    struct json_parser body;
    h2o_mem_pool_t pool;
    char *copy = mem_copy(text.data, text.len);
    h2o_mem_init_pool(&pool);
    json_parse_begin(&body, &pool, copy, text.len);
    json_keep_raw(&body, "data", 1);
    bool is_good = parse(&body, 1 + text.len % 20) == JSON_OK;
    const struct json_value *data = is_good ? json_find(json_root(&body), "data") : NULL;
    CHECK(buf_append_text(out, data != NULL ? "{\"data\":" : "{") == 0);
    if (data != NULL)
        CHECK(data->kind == JSON_KIND_RAW && buf_append(out, data->text.data, data->text.len) == 0);
    CHECK(buf_append_byte(out, '}') == 0);
    h2o_mem_clear_pool(&pool);
    free(copy);
    return is_good;
}

static void try_members(struct slice input)
{
    struct buf first, second;
    buf_init(&first, BUFFER_BYTES);
    buf_init(&second, BUFFER_BYTES);
    if (take_members(&first, input)) {
        CHECK(take_members(&second, buf_slice(&first)));
        CHECK(slice_equal(buf_slice(&first), buf_slice(&second)));
    }
    buf_fini(&first);
    buf_fini(&second);
}

/* ---- the query ---- */

static const char *parse_query(struct query *query, struct slice text, char **space)
{
    *space = mem_alloc(text.len + 1);
    return query_parse(query, text, *space);
}

static void write_query(struct buf *out, const struct query *query)
{
    CHECK(buf_append_byte(out, '&') == 0); /* so that no query has NULL for its text */
    for (unsigned i = 0; i < query->count; i++) {
        const struct slice parts[] = {query->parameters[i].name, query->parameters[i].value};
        for (unsigned p = 0; p < 2; p++) {
            for (size_t at = 0; at < parts[p].len; at++)
                CHECK(buf_printf(out, "%%%02X", ((const uint8_t *)parts[p].data)[at]) == 0);
            CHECK(buf_append_byte(out, p == 0 ? '=' : '&') == 0);
        }
    }
}

static void try_query(struct slice input)
{
    struct query query, again;
    char *space, *other_space;
    if (parse_query(&query, input, &space) == NULL) {
        struct buf text;
        buf_init(&text, BUFFER_BYTES);
        write_query(&text, &query);
        CHECK(parse_query(&again, buf_slice(&text), &other_space) == NULL);
        CHECK(again.count == query.count);
        for (unsigned i = 0; i < query.count; i++)
            CHECK(slice_equal(query.parameters[i].name, again.parameters[i].name) &&
                  slice_equal(query.parameters[i].value, again.parameters[i].value));
        free(other_space);
        buf_fini(&text);
    }
    free(space);
}

static void give_queries(void (*add)(struct slice seed))
{
    static const char *const texts[] = {"key=a%2Bb+c&limit=10", "wait=5s&consistency=stale&x",
                                        "topic=%C3%A9&after=18446744073709551615&&a=%26%3D"};
    give_texts(texts, COUNT(texts), add);
}

/* ---- WebSockets: the bytes mean the same in whatever pieces they come ---- */

static struct websocket_news take_frames(struct slice input, size_t piece)
{
    struct websocket_in *in = NULL;
    struct websocket_news news = {0};
    for (size_t at = 0; at < input.len && !news.is_over; at += piece) {
        size_t len = input.len - at < piece ? input.len - at : piece;
        websocket_in_take(&in, slice_of((const uint8_t *)input.data + at, len), &news);
    }
    websocket_in_free(&in);
    return news;
}

static void try_websocket(struct slice input)
{
    const struct websocket_news whole = take_frames(input, SIZE_MAX / 2);
    const struct websocket_news pieces = take_frames(input, 1 + input.len % 7);
    if (whole.is_over && !whole.was_closed)
        return; /* wslay may find an error later, and give it another code */
    if (pieces.code == 1007)
        return; /* wslay misjudges the reason of a close that arrives in pieces */
    CHECK(whole.is_over == pieces.is_over && whole.was_closed == pieces.was_closed &&
          whole.code == pieces.code);
}

static void give_frames(void (*add)(struct slice seed))
{
    static const char frames[] = "\x89\x82\0\0\0\0hi"                  /* a ping */
                                 "\x01\x82\1\2\3\4ig\x80\x81\0\0\0\0y" /* a text in two parts */
                                 "\x88\x82\0\0\0\0\x03\xe8";           /* a close with 1000 */
    static const char large[] = "\x82\xfe\x01\x00\0\0\0\0 and what follows";
    add(slice_of(frames, sizeof(frames) - 1));
    add(slice_of(large, sizeof(large) - 1));
}

/* ---- streamed bodies: they, too, mean the same in whatever pieces they come ---- */

/* Writes down what the input says. */
typedef void describe_fn(struct buf *out, struct slice input, size_t piece);

static void try_in_pieces(describe_fn *describe, struct slice input)
{
    struct buf whole, pieces;
    buf_init(&whole, BUFFER_BYTES);
    buf_init(&pieces, BUFFER_BYTES);
    describe(&whole, input, SIZE_MAX);
    describe(&pieces, input, 1 + input.len % 7);
    CHECK(slice_equal(buf_slice(&whole), buf_slice(&pieces)));
    buf_fini(&whole);
    buf_fini(&pieces);
}

static void describe_chunks(struct buf *out, struct slice input, size_t piece)
{
    struct chunked chunked = {0};
    size_t left = 0;
    while (input.len > 0) {
        struct slice part = slice_cut(&input, piece);
        for (struct slice run; (run = chunked_next(&chunked, &part)).len > 0;)
            CHECK(buf_append(out, run.data, run.len) == 0);
        left += part.len;
    }
    CHECK(left == 0 || chunked.state >= CHUNKED_COMPLETE);
    CHECK(buf_printf(out, "<%d %zu>", (int)chunked.state, left) == 0);
}

static void try_chunks(struct slice input)
{
    try_in_pieces(describe_chunks, input);
}

static void give_chunks(void (*add)(struct slice seed))
{
    add(slice_text("3\r\nabc\r\nA;x=y\r\n0123456789\r\n0\r\nSum: 1\r\n\r\nGET /"));
    add(slice_text("ffffffffffffffff\r\nabc"));
}

static void describe_item(struct buf *out, const struct form_item *item, struct slice bytes)
{
    CHECK(item->len == bytes.len);
    if (item->kind == FORM_CONTENT)
        CHECK(buf_append(out, bytes.data, bytes.len) == 0);
    if (item->kind != FORM_FIELD)
        return;
    CHECK(buf_printf(out, "<%zu %zu>", item->name.len, item->type.len) == 0);
    CHECK(buf_append(out, item->name.data, item->name.len) == 0);
    CHECK(buf_append(out, item->type.data, item->type.len) == 0);
}

/* The first line is the Content-Type. */
static void describe_form(struct buf *out, struct slice input, size_t piece)
{
    struct form form;
    struct form_item item;
    struct slice type;
    if (!http_cut_line(&input, &type) || !form_begin(&form, type))
        return;
    struct slice arrived = slice_cut(&input, piece);
    while ((item = form_next(&form, arrived)).kind != FORM_MALFORMED) {
        describe_item(out, &item, slice_cut(&arrived, item.len));
        if (item.kind != FORM_INCOMPLETE)
            continue;
        CHECK(arrived.len < FORM_HEAD_BYTES);
        if (input.len == 0)
            break;
        arrived.len += slice_cut(&input, piece).len;
    }
    CHECK(buf_printf(out, "<%d %d>", (int)form.state, (int)item.kind) == 0);
}

static void try_form(struct slice input)
{
    try_in_pieces(describe_form, input);
}

static void give_forms(void (*add)(struct slice seed))
{
    add(slice_text("multipart/form-data; boundary=b\n"
                   "--b\r\nContent-Disposition: form-data; name=key\r\n\r\nk\r\n--b--\r\n"));
    add(slice_text("multipart/form-data; a=1; boundary=\"x;y\"\nbefore\r\n--x;y \r\n"
                   "Content-Disposition: form-data; filename=\"a\\\";\"; name=\"blob\"\r\n"
                   "Content-Type: a/b\r\n\r\n\r\n--x;\r\n\r\n--x;y--after"));
}

/* A name that is spelt right is its own suggestion. */
static void try_spelling(struct slice input)
{
    static const char *const names[] = {"max_length", "delay", "keep_runs", NULL};
    const char *suggested = spelling_suggest(input, names);
    for (const char *const *name = names; *name; name++)
        CHECK(suggested == *name || !slice_equal(input, slice_text(*name)));
}

static void give_spellings(void (*add)(struct slice seed))
{
    static const char *const texts[] = {"max_lenght", "Delay", "keep-run"};
    give_texts(texts, COUNT(texts), add);
}

const struct fuzz_target fuzz_targets[] = {{"spelling", try_spelling, give_spellings},
                                           {"body", try_body, give_bodies},
                                           {"headers", try_headers, give_headers},
                                           {"journal", try_entry, give_entries},
                                           {"members", try_members, give_bodies},
                                           {"chunks", try_chunks, give_chunks},
                                           {"form", try_form, give_forms},
                                           {"query", try_query, give_queries},
                                           {"websocket", try_websocket, give_frames},
                                           {NULL, NULL, NULL}};
