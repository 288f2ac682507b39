/* Content-MD5 with other configurations of OpenSSL. tests/system/api/test_blob_headers.py has the
 * rest. */
#include <criterion/criterion.h>
#include <openssl/err.h>
#include <openssl/evp.h>

#include "procs/gateway/http/digests.h"

static h2o_req_t http;

static void announce_abc(void)
{
    h2o_mem_init_pool(&http.pool);
    h2o_add_header_by_str(&http.pool, &http.headers, H2O_STRLIT("content-md5"), 1, NULL,
                          H2O_STRLIT("kAFQmDzST7DWlj99KOF/cg=="));
}

static void free_request(void)
{
    h2o_mem_clear_pool(&http.pool);
}

TestSuite(digests, .init = announce_abc, .fini = free_request);

Test(digests, md5_works_where_fips_is_the_default)
{
    struct digests *digests;
    cr_assert(EVP_set_default_properties(NULL, "fips=yes"));
    cr_assert_null(digests_begin(&http, &digests));
    digests_add(digests, slice_text("a"));
    digests_add(digests, slice_text("bc"));
    cr_assert_null(digests_end(digests));
}

Test(digests, without_md5_the_request_is_refused_and_no_error_is_left_for_tls)
{
    struct digests *digests;
    cr_assert(EVP_set_default_properties(NULL, "provider=none"));
    const char *wrong = digests_begin(&http, &digests);
    cr_assert(wrong != NULL && strstr(wrong, "has no MD5") != NULL);
    cr_assert_eq(ERR_peek_error(), 0);
}
