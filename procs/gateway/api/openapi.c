/* openapi.c - serves openapi.yaml, which the build has converted to the file OPENAPI_JSON. */
#include <string.h>

#include "procs/gateway/api/handlers.h"
#include "procs/gateway/request/answer.h"

extern const char openapi_text[];
__asm__(".pushsection .rodata\n"
        ".global openapi_text\n"
        "openapi_text:\n"
        ".incbin \"" OPENAPI_JSON "\"\n"
        ".byte 0\n"
        ".popsection");

/* The call needs no token, so no request gets a copy of the text. */
void call_openapi(struct request *request)
{
    response_begin(request);
    response_ok(request);
    request->reply.body = (http_bytes_t){(char *)openapi_text, strlen(openapi_text)};
}
