/* job_headers.h - checks the headers of a job, and writes them in the form that is stored.
 *
 * That form is a JSON object without blanks, and with as few escapes as possible. So an answer
 * copies it as it is, and the bytes that bound a pop or a page are those that the client gets.
 */
#ifndef INSI_GATEWAY_JSON_JOB_HEADERS_H
#define INSI_GATEWAY_JSON_JOB_HEADERS_H

#include "base/buf.h"
#include "procs/gateway/json/parse.h"

/* Returns NULL if the value is within the limits of base/limits.h. Otherwise it returns a message
 * for the client, which quotes nothing of the value. */
const char *job_headers_check(const struct json_value *headers);

/* Writes checked headers into an empty buffer of LIMIT_JOB_HEADERS_JSON_BYTES. It writes nothing
 * for an empty object. */
void job_headers_write(struct buf *out, const struct json_value *headers);

#endif
