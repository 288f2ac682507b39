/* The format of backups, and the errors for one that was cut or changed. */
#include <criterion/criterion.h>
#include <string.h>

#include "base/backup/backup.h"
#include "base/error.h"

#define FILE_BYTES 1000

static uint8_t backup[BACKUP_HEAD_BYTES + BACKUP_FILES * FILE_BYTES + SHA256_BYTES];

static void seal(uint8_t *bytes, size_t len)
{
    hash_sha256(slice_of(bytes, len - SHA256_BYTES), bytes + len - SHA256_BYTES);
}

static void backup_make(void)
{
    struct backup_head head = {.index = 77};
    for (unsigned i = 0; i < BACKUP_FILES; i++) {
        backup_file_name(head.files[i].name, i);
        head.files[i].bytes = FILE_BYTES;
    }
    backup_encode_head(backup, &head);
    for (size_t i = BACKUP_HEAD_BYTES; i < sizeof(backup) - SHA256_BYTES; i++)
        backup[i] = (uint8_t)(i * 7);
    uint8_t *manifest = backup + BACKUP_HEAD_BYTES;
    for (size_t i = 1; i < BACKUP_FILES; i++)
        hash_sha256(slice_of(manifest + i * FILE_BYTES, FILE_BYTES), manifest + i * 100);
    seal(manifest, FILE_BYTES);
    seal(backup, sizeof(backup));
}

TestSuite(backup, .init = backup_make);

/* Checks the backup in pieces of `step` bytes. */
static int backup_check(size_t len, size_t step)
{
    struct backup_check check;
    int error = 0;
    backup_check_begin(&check);
    for (size_t at = 0; at < len && error == 0; at += step)
        error = backup_check_add(&check, slice_of(backup + at, len - at < step ? len - at : step));
    int end = backup_check_end(&check);
    return error != 0 ? error : end;
}

Test(backup, a_whole_one_is_accepted_in_any_pieces)
{
    static const size_t steps[] = {1, 7, 100, BACKUP_HEAD_BYTES, 4096, sizeof(backup)};
    for (unsigned i = 0; i < sizeof(steps) / sizeof(steps[0]); i++)
        cr_assert_eq(backup_check(sizeof(backup), steps[i]), 0, "in steps of %zu", steps[i]);
}

Test(backup, its_head_is_read_back)
{
    struct backup_head head;
    cr_assert_eq(backup_decode_head(&head, backup), 0);
    cr_assert_eq(head.index, 77);
    cr_assert_str_eq(head.files[3].name, "events.mdb");
    cr_assert_eq(head.files[3].bytes, FILE_BYTES);
    cr_assert_eq(backup_bytes(&head), sizeof(backup));
}

Test(backup, each_cut_is_noticed)
{
    for (size_t len = 0; len < sizeof(backup); len += 13)
        cr_assert_eq(backup_check(len, 100), E_TRUNCATED, "after %zu bytes", len);
    cr_assert_eq(backup_check(sizeof(backup) - 1, 100), E_TRUNCATED);
}

Test(backup, each_changed_byte_is_noticed)
{
    for (size_t at = 0; at < sizeof(backup); at += 11) {
        backup[at] ^= 1;
        cr_assert_neq(backup_check(sizeof(backup), 1000), 0, "at %zu", at);
        backup[at] ^= 1;
    }
    backup[8]++;
    cr_assert_eq(backup_check(sizeof(backup), 1000), E_VERSION);
}

Test(backup, each_byte_that_had_changed_in_the_snapshot_is_noticed)
{
    for (size_t at = BACKUP_HEAD_BYTES; at < sizeof(backup) - SHA256_BYTES; at += 11) {
        backup[at] ^= 1;
        seal(backup, sizeof(backup));
        cr_assert_eq(backup_check(sizeof(backup), 300), E_INVALID, "at %zu", at);
        backup[at] ^= 1;
    }
}
