/* test_levels.c - a write that older nodes would not understand waits for exactly its level.
 * tests/system/upgrade/ tries these beside real releases, most of them only in `make test-long`. */
#include <stdio.h>

#include "base/error.h"
#include "base/version.h"
#include "fake_node.h"

#define API "/db/api/v1"

static const struct {
    uint32_t level;
    const char *path, *body;
} writes[] = {
    {1, API "/append", "{\"key\":\"k\",\"value\":\"v\"}"},
    {2, API "/set", "{\"key\":\"k\",\"value\":\"/w==\",\"encoding\":\"base64\"}"},
    {2, API "/transaction", "{\"do\":[{\"call\":\"/set\",\"key\":\"k\",\"value\":\"v\"}]}"},
    {3, API "/bump", "{\"key\":\"n\",\"value\":1,\"exact\":true}"},
    {3, API "/cache/touch", "{\"key\":\"k\"}"},
    {3, API "/delete/prefix", "{\"prefix\":\"p\"}"},
    {3, API "/queue/new", "{\"key\":\"q\",\"paused\":true}"},
    {3, API "/queue/nack", "{\"key\":\"q\",\"ids\":[\"1-1-1\"]}"},
    {3, API "/queue/move", "{\"key\":\"q\"}"},
    {3, API "/queue/purge", "{\"key\":\"q\"}"},
    {4, API "/queue/new", "{\"key\":\"q\",\"topics\":[\"t\"]}"},
    {4, API "/queue/push", "{\"key\":\"q\",\"value\":\"v\",\"priority\":1}"},
    {4, API "/queue/push", "{\"key\":\"q\",\"value\":\"v\",\"unique\":\"u\"}"},
    {4, API "/queue/nack", "{\"key\":\"q\",\"id\":\"1-1-1\",\"dead\":true}"},
    {6, API "/queue/push", "{\"key\":\"q\",\"value\":\"v\",\"order_key\":\"k\"}"},
    {6, API "/queue/new", "{\"key\":\"q\",\"max_leased\":2}"},
    {6, API "/queue/new", "{\"key\":\"q\",\"order_by_topic\":true,\"topics\":[\"t\"]}"},
    {7, API "/queue/new", "{\"key\":\"q\",\"max_length\":9}"},
    {7, API "/queue/new", "{\"key\":\"q\",\"expire_after\":9}"},
    {8, API "/queue/new", "{\"key\":\"q\",\"no_dead\":true}"},
    {8, API "/queue/push", "{\"key\":\"q\",\"value\":\"v\",\"headers\":{\"a\":\"b\"}}"},
    {8, API "/events", "{\"topic\":\"t\",\"data\":1,\"headers\":{\"a\":\"b\"}}"},
    {0, API "/queue/push", "{\"key\":\"q\",\"value\":\"v\",\"headers\":{}}"},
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
    char token[256]; /* it ends the line of its header, so another one can follow */
    snprintf(token, sizeof(token), "%s\r\nPrefer: handling=strict", fake_root());
    fake.mode = FAKE_REFUSE; /* so 507 shows that the gateway has proposed it */
    fake.refusal = E_STORAGE_FULL;
    for (uint32_t level = 0; level <= INSI_LEVEL; level++) {
        board_raise_level(fake.board, level);
        for (size_t i = 0; i < sizeof(writes) / sizeof(writes[0]); i++) {
            struct answer answer =
                client_call(&fake, "POST", writes[i].path, token, writes[i].body);
            const char *wanted = level < writes[i].level ? "UPGRADE_PENDING" : "STORAGE_FULL";
            cr_expect_not_null(strstr(answer.body, wanted), "at level %u, %s %s: %s", level,
                               writes[i].path, writes[i].body, answer.body);
            answer_fini(&answer);
        }
    }
}
