/* blob_form.c - POST /blob/set: passes the field "blob" of a form to an upload, while it arrives.
 *
 * The field "key" may follow the content. So the upload begins with a provisional key, and gets the
 * real one before it is finished. Only its last entry in the log gives the content to a key.
 */
#include "base/utf8.h"
#include "procs/gateway/api/blobs.h"
#include "procs/gateway/api/handlers.h"
#include "procs/gateway/http/body_stream.h"
#include "procs/gateway/http/form.h"
#include "procs/gateway/http/http_request.h"
#include "procs/gateway/request/params.h"
#include "procs/gateway/request/unknown_fields.h"

#define BLOB_FORM_OTHER_BYTES (64u << 10) /* everything but the content */

enum blob_form_field { BLOB_FORM_IGNORED, BLOB_FORM_KEY, BLOB_FORM_BLOB };

struct blob_form { /* request->own */
    struct form form;
    enum blob_form_field field; /* that is arriving */
    bool has_key, has_blob;
    size_t other_bytes;
    struct command blob;           /* its key and content_type */
    char key[LIMIT_KEY_BYTES + 1]; /* a key that fills it is too long */
};

/* Functions that return false have built a refusal. */
static bool blob_form_refuse(struct request *request, const char *message)
{
    request_refuse(request, REPLY_BAD_REQUEST, message);
    return false;
}

static bool blob_form_begin_field(struct request *request, const struct form_item *item)
{
    struct blob_form *own = request->own;
    bool is_key = slice_equal(item->name, slice_text("key"));
    if (!is_key && !slice_equal(item->name, slice_text("blob")))
        return unknown_fields_check_field(request, item->name);
    bool *has_field = is_key ? &own->has_key : &own->has_blob;
    if (*has_field)
        return blob_form_refuse(request, "the form has 'key' or 'blob' twice");
    *has_field = true;
    own->field = is_key ? BLOB_FORM_KEY : BLOB_FORM_BLOB;
    if (is_key)
        return true;
    struct slice type = item->type;
    if (type.len > 0)
        type.data = h2o_strdup(&request->http->pool, type.data, type.len).base;
    return blobs_take_type(request, type, &own->blob);
}

static bool blob_form_end_field(struct request *request)
{
    struct blob_form *own = request->own;
    bool is_key = own->field == BLOB_FORM_KEY;
    own->field = BLOB_FORM_IGNORED;
    if (!is_key)
        return true;
    return params_check_key(request, "key", own->blob.key) &&
           (utf8_is_valid(own->blob.key) || blob_form_refuse(request, "'key' must be UTF-8"));
}

static void blob_form_add_to_key(struct blob_form *own, struct slice bytes)
{
    struct slice part = slice_cut(&bytes, sizeof(own->key) - own->blob.key.len);
    memcpy(own->key + own->blob.key.len, part.data, part.len);
    own->blob.key.len += part.len;
}

/* Takes the next item, or a part of it. If *taken is 0, the client or the upload has to move. */
static bool blob_form_take(struct request *request, struct slice input, size_t *taken, bool *is_dry)
{
    struct blob_form *own = request->own;
    const struct form_item item = form_next(&own->form, input);
    const struct slice bytes = slice_cut(&input, item.len);
    *taken = item.len;
    *is_dry = item.kind == FORM_INCOMPLETE;
    if (item.kind == FORM_CONTENT && own->field == BLOB_FORM_BLOB)
        return blob_put_push(request, bytes, taken);
    own->other_bytes += item.len;
    if (own->other_bytes > BLOB_FORM_OTHER_BYTES)
        return blob_form_refuse(request, "the form has more than 64 KiB besides the field 'blob'");
    if (item.kind == FORM_MALFORMED)
        return blob_form_refuse(request, item.wrong);
    if (item.kind == FORM_FIELD)
        return blob_form_begin_field(request, &item);
    if (item.kind == FORM_CONTENT && own->field == BLOB_FORM_KEY)
        blob_form_add_to_key(own, bytes);
    return item.kind != FORM_FILLER || blob_form_end_field(request);
}

static bool blob_form_finish(struct request *request)
{
    const struct blob_form *own = request->own;
    size_t taken;
    if (own->form.state != FORM_ENDED)
        return blob_form_refuse(request, "the form ends before its last boundary");
    if (!own->has_key || !own->has_blob)
        return blob_form_refuse(request, "the form needs the fields 'key' and 'blob'");
    if (!blob_put_push(request, slice_text(""), &taken)) /* the token may have ended meanwhile */
        return false;
    blob_upload_name(request->blob, own->blob.key, own->blob.content_type);
    blob_upload_finish(request->blob);
    return true;
}

static bool blob_form_pump(struct request *request)
{
    struct body_stream *body_stream = body_stream_of(request->http);
    size_t taken;
    bool is_dry;
    do {
        if (!blob_form_take(request, body_stream_peek(body_stream), &taken, &is_dry))
            return false;
        body_stream_take(body_stream, taken);
    } while (taken > 0);
    return !is_dry || !body_stream_is_complete(body_stream) || blob_form_finish(request);
}

/* More of the body has arrived, or the upload has room again. */
static void blob_form_on_ready(void *arg)
{
    struct request *request = arg;
    if (blob_upload_is_finished(request->blob))
        return;
    if (!blob_put_check_body(request) || !blob_form_pump(request))
        request_abandon_blob(request);
}

static bool blob_form_check_head(struct request *request, struct form *form)
{
    uint64_t length = body_stream_length(body_stream_of(request->http));
    if (!form_begin(form, http_header(request->http, "content-type")))
        return blob_form_refuse(request,
                                "Content-Type must be multipart/form-data with a boundary");
    return length == BODY_STREAM_UNKNOWN_LENGTH || length <= BLOB_FORM_OTHER_BYTES ||
           blob_put_fits(request, length - BLOB_FORM_OTHER_BYTES);
}

void call_blobs_form(struct request *request)
{
    const struct command provisional = {.operation = COMMAND_BLOB_PUT,
                                        .scope = request->who.scope,
                                        .key = slice_text("?"),
                                        .content_type = slice_text("?")};
    struct blob_form *own = h2o_mem_alloc_pool(&request->http->pool, sizeof(*own));
    *own = (struct blob_form){.blob.key = slice_of(own->key, 0)};
    request->own = own;
    if (blob_form_check_head(request, &own->form) &&
        request_begin_blob(request, &provisional, blob_form_on_ready))
        blob_put_start(request, blob_form_on_ready);
}
