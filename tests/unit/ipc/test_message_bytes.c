/* test_message_bytes.c - the bytes of every message, as they were before encoding and decoding came
 * from one list of fields. While a node is upgraded, processes of two releases may meet: a change
 * here needs another LINK_PROTOCOL_VERSION. */
#include <criterion/criterion.h>

#include "ipc/hello.h"
#include "message_samples.h"
#include "tests/unit/lib/hex.h"

TestSuite(message_bytes, .init = open_link, .fini = close_link);

static const struct {
    enum msg type;
    const char *hex;
} frozen[] = {
    {MSG_PROPOSE, "920ac411656e74727900776974682061207a65726f"},
    {MSG_REFUSE, "940bcffedcba98765432100714"},
    {MSG_LEADER, "930ecffedcba9876543210c3"},
    {MSG_READ_INDEX, "920ccffedcba9876543210"},
    {MSG_READ_INDEX_REPLY, "940dcffedcba987654321000cffedcba9876543211"},
    {MSG_CLUSTER_ASK, "920fcffedcba9876543210"},
    {MSG_BACKUP_ASK, "933ccffedcba987654321007"},
    {MSG_BACKUP_ANSWER, "943dcffedcba98765432100007"},
    {MSG_LOG_ASK, "943ecffedcba98765432100708"},
    {MSG_LOG_ANSWER, "943fcffedcba987654321000c4036c6f67"},
    {MSG_CLUSTER_ANSWER,
     "9a10cffedcba9876543210c41030313233343536373839616263646566a56e6f646530cffedcba9876543211c3"
     "9297a56e6f646530a3613a31a3623a32c301cffedcba98765432120097a56e6f646531a3633a33a3643a34c202"
     "07cffedcba987654321396c3cffedcba9876543210a5312e322e33c200a0929e07cffedcba9876543210000000"
     "0000000000000000009e0001000000000000000000000000"
     "cffedcba98765432149393cffedcba9876543215cd0400c404"
     "68617368930100c400930000c400"},
    {MSG_CHANGE, "9511cffedcba987654321000a56e6f646533b06578616d706c652e6f72673a32323232"},
    {MSG_CHANGE_ANSWER,
     "9412cffedcba987654321002b96e6f6465332069732061206d656d62657220616c7265616479"},
    {MSG_RESUME, "9514cffedcba9876543210c410000102030405060708090a0b0c0d0effcffedcba98765432110a"},
    {MSG_RESUME_OK, "921ac410000102030405060708090a0b0c0d0eff"},
    {MSG_REBUILD, "911b"},
    {MSG_APPLY, "9915cffedcba9876543210cffedcba9876543211cffedcba9876543212cffedcba9876543213cffedc"
                "ba9876543214cffedcba9876543215c407636f6d6d616e6403"},
    {MSG_APPLY_END, "9216cffedcba9876543210"},
    {MSG_APPLIED, "9517cffedcba9876543210cffedcba9876543211cffedcba9876543000cffedcba9876543212"},
    {MSG_WORKER_PROPOSE, "9318c40163c3"},
    {MSG_ROLE, "9419c3cffedcba9876543210c3"},
    {MSG_RESULT, "961ecffedcba9876543210cffedcba98765432110902c4032d3132"},
    {MSG_RECALL, "931fcffedcba9876543210cffedcba9876543211"},
    {MSG_SESSION, "9220cffedcba9876543210"},
    {MSG_WAIT_APPLIED, "9221cffedcba9876543210"},
    {MSG_MAP_DAMAGED, "9224cffedcba9876543210"},
    {MSG_APPLIED_AT, "9222cffedcba9876543210"},
    {MSG_VERDICTS, "972309010209cffedcba9876543210920307"},
    {MSG_SNAPSHOT_MAKE, "9428cffedcba9876543210cffedcba9876543211d9222f646174612f736e617073686f7473"
                        "2f6d616b696e672f73746f726167652e6d6462"},
    {MSG_SNAPSHOT_MADE, "9629cffedcba987654321000cffedcba9876543211c4203031323334353637383930313233"
                        "343536373839303132333435363738393031cffedcba9876543212"},
    {MSG_SNAPSHOT_DROP, "922acffedcba9876543210"},
    {MSG_SNAPSHOT_LOAD, "962bcffedcba9876543210cffedcba9876543211c420303132333435363738393031323334"
                        "3536373839303132333435363738393031cffedcba9876543212bd2f646174612f736e6170"
                        "73686f74732f372f73746f726167652e6d6462"},
    {MSG_SNAPSHOT_LOADED, "932ccffedcba987654321029"},
    {MSG_SUBSCRIBE,
     "9a32cffedcba9876543210c41030313233343536373839616263646500c4096f72646572732f2a00"
     "c3cffedcba9876543211ce00040000070309"},
    {MSG_UNSUBSCRIBE, "9233cffedcba9876543210"},
    {MSG_EVENT_CREDIT, "9334cffedcba9876543210cffedcba9876543211"},
    {MSG_SUBSCRIBED, "9435cffedcba9876543210cffedcba987654321116"},
    {MSG_EVENT, "9736cffedcba9876543210cffedcba9876543211c4086f72646572732f37c4077b2261223a317dc410"
                "0100000000000000020000000000000003"},
    {MSG_EVENT_GAP, "9437cffedcba9876543210cffedcba9876543211cffedcba9876543212"},
    {MSG_EVENT_REACHED, "9238cffedcba9876543210"},
    {MSG_EVENT_OUTRUN, "9339cffedcba9876543210cffedcba9876543211"},
    {MSG_EVENT_CAUGHT_UP, "933acffedcba9876543210cffedcba9876543211"},
    {MSG_EVENT_BEHIND, "933bcffedcba9876543210cffedcba9876543211"},
    {MSG_DISMISS, "935007cffedcba9876543210"},
    {MSG_DISMISS_ANSWER, "9351cffedcba987654321003"},
    {MSG_EVENT_DISMISSED, "9352cffedcba987654321007"},
};

Test(message_bytes, every_message_travels_as_it_always_did)
{
    cr_assert_eq(sizeof(frozen) / sizeof(frozen[0]), sample_count);
    for (size_t i = 0; i < sample_count; i++) {
        const struct sample *sample = sample_of(frozen[i].type);
        expect_hex(send_message(sample, &sample->message), frozen[i].hex,
                   msg_name((int)frozen[i].type));
    }
}

Test(message_bytes, a_hello_travels_as_it_always_did)
{
    const struct hello hello = {.version = 6,
                                .proc = PROC_GATEWAY,
                                .index = 3,
                                .node = {"node0", 5},
                                .start_id = 0xfedcba9876543210};
    struct buf bytes;
    struct pack pack;
    buf_init(&bytes, 4096);
    pack_init(&pack, &bytes);
    hello_pack(&pack, &hello);
    expect_hex(buf_slice(&bytes), "9601060503a56e6f646530cffedcba9876543210", "HELLO");
    buf_fini(&bytes);
}
