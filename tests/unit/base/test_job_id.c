#include <criterion/criterion.h>

#include "base/model/job_id.h"

static void expect_text(struct job_id id, const char *expected)
{
    char text[JOB_ID_TEXT_BYTES];
    struct job_id parsed;
    job_id_format(text, &id);
    cr_assert_str_eq(text, expected);
    cr_assert(job_id_parse(slice_text(text), &parsed));
    cr_assert(job_id_equal(&parsed, &id));
}

/* Clients keep these texts, and maps their bytes. */
Test(job_id, its_text_never_changes)
{
    expect_text((struct job_id){18, 7, 21, 0}, "j1110120715");
    expect_text((struct job_id){1, 0, 256, 0x19b5a0c1200}, "j1026010100019b5a0c1200");
    expect_text((struct job_id){UINT64_MAX, UINT64_MAX, UINT64_MAX, UINT64_MAX},
                "j8888ffffffffffffffffffffffffffffffffffffffffffffffffffffffffffffffff");
}

Test(job_id, other_texts_are_malformed)
{
    static const char *const texts[] = {
        "",
        "j",
        "j11",
        "1110120715",
        "18-7-1",
        "j11101207",
        "j111012071",
        "j111012071500",
        "j11101207zz",
        "j211000120715", /* a leading zero */
        "j01100715",     /* no queue */
        "j9000010101010101010101",
        "j8888ffffffffffffffffffffffffffffffffffffffffffffffffffffffffffffffffff"};
    struct job_id id;
    for (size_t i = 0; i < sizeof(texts) / sizeof(texts[0]); i++)
        cr_assert_not(job_id_parse(slice_text(texts[i]), &id), "%s", texts[i]);
}
