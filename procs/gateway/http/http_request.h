/* http_request.h - one of h2o's requests, as the other folders use it: its memory, its headers,
 * and those of its response. Also helpers that take headers apart. */
#ifndef INSI_GATEWAY_HTTP_HTTP_REQUEST_H
#define INSI_GATEWAY_HTTP_HTTP_REQUEST_H

#include <string.h>
#include <strings.h>

#include "base/check.h"
#include "base/slice.h"
#include "procs/gateway/loop/evloop.h"

/* As h2o numbers them: the major version above the minor one. */
#define HTTP_VERSION_1_1 0x101
#define HTTP_VERSION_2 0x200

#define HTTP_WRITE_PIECES 160 /* maximum buffers per write */

typedef h2o_req_t http_request_t;
typedef h2o_iovec_t http_bytes_t; /* `base` and `len`; unlike a slice, its bytes may be changed */

/* Memory that is freed with the request, and not zeroed. fini(memory) is called before that. */
#define http_alloc(request, bytes) pool_alloc(&(request)->pool, bytes)
#define http_alloc_with_fini(request, bytes, fini)                                                 \
    h2o_mem_alloc_shared(&(request)->pool, bytes, fini)

/* Copies the bytes into the request's memory, and appends a NUL. */
static inline char *http_copy(h2o_req_t *request, struct slice bytes)
{
    return h2o_strdup(&request->pool, bytes.data, bytes.len).base;
}

static inline bool http_is_version_2(const h2o_req_t *request)
{
    return request->version >= HTTP_VERSION_2;
}

static inline h2o_socket_t *http_socket_of(const h2o_req_t *request)
{
    return request->conn->callbacks->get_socket(request->conn);
}

static inline bool http_is_head(const h2o_req_t *request)
{
    return h2o_memis(request->input.method.base, request->input.method.len, H2O_STRLIT("HEAD"));
}

/* The path as the client sent it, without the query; borrowed. */
static inline struct slice http_path(const h2o_req_t *request)
{
    const size_t end = request->input.query_at;
    return slice_of(request->input.path.base, end != SIZE_MAX ? end : request->input.path.len);
}

/* The first header of this name, in lower case; borrowed. Without data when there is none. */
static inline struct slice http_header(const h2o_req_t *request, const char *name)
{
    ssize_t at = h2o_find_header_by_str(&request->headers, name, strlen(name), -1);
    if (at == -1)
        return slice_of(NULL, 0);
    return slice_of(request->headers.entries[at].value.base,
                    request->headers.entries[at].value.len);
}

/* The header at this place, with its name in lower case; borrowed. False: there are no more. */
static inline bool http_header_at(const h2o_req_t *request, size_t at, struct slice *name,
                                  struct slice *value)
{
    if (at >= request->headers.size)
        return false;
    const h2o_header_t *header = &request->headers.entries[at];
    *name = slice_of(header->name->base, header->name->len);
    *value = slice_of(header->value.base, header->value.len);
    return true;
}

/* Returns how many headers have this name, in lower case. *last: the value of the last one. */
static inline unsigned http_count_headers(const h2o_req_t *request, const char *name,
                                          struct slice *last)
{
    unsigned count = 0;
    for (size_t i = 0; i < request->headers.size; i++) {
        const h2o_header_t *header = &request->headers.entries[i];
        if (!h2o_memis(header->name->base, header->name->len, name, strlen(name)))
            continue;
        *last = slice_of(header->value.base, header->value.len);
        count++;
    }
    return count;
}

/* Whether a header with a list, such as Accept, has this element. */
static inline bool http_list_has(struct slice list, const char *element)
{
    return list.len > 0 && h2o_contains_token(list.data, list.len, element, strlen(element), ',');
}

/* Whether it has the header If-Match or If-None-Match. */
static inline bool http_has_tags(const h2o_req_t *request)
{
    return h2o_find_header(&request->headers, H2O_TOKEN_IF_MATCH, -1) != -1 ||
           h2o_find_header(&request->headers, H2O_TOKEN_IF_NONE_MATCH, -1) != -1;
}

/* ---- the response ---- */

/* length is the body's size, or SIZE_MAX if that is not known. */
static inline void http_set_status(h2o_req_t *request, int status, const char *reason,
                                   size_t length)
{
    request->res.status = status;
    request->res.reason = reason;
    request->res.content_length = length;
}

/* The name is in lower case. Both strings must last as long as the request. */
static inline void http_add_header(h2o_req_t *request, const char *name, const char *value)
{
    h2o_add_header_by_str(&request->pool, &request->res.headers, name, strlen(name), 1, NULL, value,
                          strlen(value));
}

/* Tells caches that the response depends on this header of the request. Call it once for each name.
 * All names share one line of Vary, because some caches read only one. */
static inline void http_vary(h2o_req_t *request, const char *name)
{
    h2o_set_header_token(&request->pool, &request->res.headers, H2O_TOKEN_VARY, name, strlen(name));
}

/* The pieces of one write, for h2o. out has max items. */
static inline void http_pieces(h2o_iovec_t *out, unsigned max, const struct slice *pieces,
                               unsigned count)
{
    CHECK(count <= max);
    for (unsigned i = 0; i < count; i++)
        out[i] = h2o_iovec_init(pieces[i].data, pieces[i].len);
}

/* Writes to a socket that http1_upgrade has handed over. The bytes must last until `written`. */
static inline void http_socket_write(socket_t *socket, const struct slice *pieces, unsigned count,
                                     socket_fn *written)
{
    h2o_iovec_t out[HTTP_WRITE_PIECES];
    http_pieces(out, HTTP_WRITE_PIECES, pieces, count);
    h2o_socket_write(socket, out, count, written);
}

/* ---- lines of headers ---- */

/* Compares without regard to letter case. The word is not empty. */
static inline bool http_text_is(struct slice text, const char *word)
{
    return text.len > 0 && text.len == strlen(word) && strncasecmp(text.data, word, text.len) == 0;
}

/* Returns the text without the blanks at its ends. */
static inline struct slice http_trim(struct slice text)
{
    const char *at = text.data;
    size_t blanks = 0;
    while (text.len > 0 && (at[text.len - 1] == ' ' || at[text.len - 1] == '\t'))
        text.len--;
    while (blanks < text.len && (at[blanks] == ' ' || at[blanks] == '\t'))
        blanks++;
    slice_cut(&text, blanks);
    return text;
}

/* Walks the headers of this name, in lower case. *at begins as -1. *value is borrowed, and has no
 * blanks at its ends. False: there are no more. */
static inline bool http_next_header(const h2o_req_t *request, const char *name, ssize_t *at,
                                    struct slice *value)
{
    *at = h2o_find_header_by_str(&request->headers, name, strlen(name), *at);
    if (*at == -1)
        return false;
    const h2o_iovec_t found = request->headers.entries[*at].value;
    *value = http_trim(slice_of(found.base, found.len));
    return true;
}

/* Moves the next element of a list from *text to *element, without its blanks and its comma. A
 * quoted string may have commas, too. False: such a string has no end. */
static inline bool http_cut_element(struct slice *text, struct slice *element)
{
    const char *at = text->data;
    bool is_quoted = false;
    size_t len = 0;
    for (; len < text->len && (is_quoted || at[len] != ','); len++) {
        if (at[len] == '"')
            is_quoted = !is_quoted;
        else if (is_quoted && at[len] == '\\')
            len++;
    }
    *element = http_trim(slice_cut(text, len));
    slice_cut(text, 1);
    return !is_quoted;
}

/* Moves what precedes the mark from *text to *front, and drops the mark. False: there is none. */
static inline bool http_cut_until(struct slice *text, char mark, struct slice *front)
{
    const char *at = text->len > 0 ? memchr(text->data, mark, text->len) : NULL;
    if (at == NULL)
        return false;
    *front = slice_cut(text, (size_t)(at - (const char *)text->data));
    slice_cut(text, 1);
    return true;
}

/* Like http_cut_until, for a line. Like h2o, it accepts LF as well as CR LF. */
static inline bool http_cut_line(struct slice *text, struct slice *line)
{
    if (!http_cut_until(text, '\n', line))
        return false;
    if (line->len > 0 && ((const char *)line->data)[line->len - 1] == '\r')
        line->len--;
    return true;
}

/* Whether the line is a header of this name; then *value is set. */
static inline bool http_line_has(struct slice line, const char *name, struct slice *value)
{
    size_t len = strlen(name);
    if (line.len <= len || ((const char *)line.data)[len] != ':' ||
        strncasecmp(line.data, name, len) != 0)
        return false;
    slice_cut(&line, len + 1);
    *value = http_trim(line);
    return true;
}

#endif
