/* test_levels.c - a write that older nodes would not understand waits for exactly its level. */
#include <stdio.h>

#include "base/error.h"
#include "base/version.h"
#include "fake_node.h"

#define API "/db/api/v1"

static const struct {
    uint32_t level;
    const char *path, *body;
} writes[] = {
    {12, API "/queue/push", "{\"key\":\"q\",\"value\":\"v\",\"journal\":[]}"},
    {12, API "/cache/cas", "{\"key\":\"k\",\"old_value\":\"a\",\"new_value\":\"b\"}"},
    {12, API "/queue/pop", "{\"key\":\"q\",\"count\":2}"},
    {12, API "/queue/new", "{\"key\":\"q\",\"topics\":[\"t\"]}"},
    {13, API "/queue/new", "{\"key\":\"q\",\"remove_topics\":[\"t\"]}"},
    {13, API "/queue/new", "{\"key\":\"q\",\"max_attempts\":3}"},
    {13, API "/queue/batch/new", "{\"key\":\"b\",\"then\":\"q\",\"always\":true}"},
    {13, API "/queue/push", "{\"key\":\"q\",\"value\":\"v\",\"fair_key\":\"f\"}"},
    {13, API "/queue/new", "{\"key\":\"q\",\"fair_max_leased\":1}"},
    {13, API "/queue/signal",
     "{\"key\":\"q\",\"order_key\":\"o\",\"signal\":\"n\",\"value\":\"1\"}"},
    {13, API "/cache/set", "{\"key\":\"k\",\"value\":\"v\",\"follow_up\":true}"},
};

static struct fake fake;

static void start(void)
{
    fake_start(&fake, NULL);
}

static void stop(void)
{
    fake_stop(&fake);
}

Test(levels, a_write_is_proposed_from_its_level_on, .init = start, .fini = stop, .timeout = 60)
{
    fake.mode = FAKE_REFUSE; /* so 507 shows that the gateway has proposed it */
    fake.refusal = E_STORAGE_FULL;
    for (uint32_t level = 12; level <= INSI_LEVEL; level++) {
        board_raise_level(fake.board, level);
        for (size_t i = 0; i < sizeof(writes) / sizeof(writes[0]); i++) {
            struct answer answer =
                client_call(&fake, "POST", writes[i].path, fake_root(), writes[i].body);
            const char *wanted = level < writes[i].level ? "UPGRADE_PENDING" : "STORAGE_FULL";
            cr_expect_not_null(strstr(answer.body, wanted), "at level %u, %s %s: %s", level,
                               writes[i].path, writes[i].body, answer.body);
            answer_fini(&answer);
        }
    }
}
