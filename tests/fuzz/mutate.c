/* mutate.c - damages good inputs at random, always the same for the same seed.
 *
 *     fuzz-ipc [--inputs N] [--seed N]           that many inputs for each target
 *     fuzz-ipc --replay TARGET NUMBER [--seed N] one of them again (a failure says which)
 *     fuzz-ipc --seeds FOLDER                    writes the good inputs to FOLDER/<target>/
 *     fuzz-ipc --file TARGET FILE                tries what libFuzzer has left behind
 */
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/rng.h"
#include "tests/fuzz/fuzz.h"

#define INPUT_BYTES (1ul << 20)
#define CHANGES_MAX 6

/* ---- good inputs ---- */

static struct slice *seeds;
static unsigned seed_count, seed_capacity;

static void add_seed(struct slice seed)
{
    if (seed_count == seed_capacity)
        seeds = mem_grow(seeds, &seed_capacity, sizeof(seeds[0]), 64);
    seeds[seed_count++] = slice_of(mem_copy(seed.data, seed.len), seed.len);
}

static void drop_seeds(void)
{
    while (seed_count > 0)
        free((void *)seeds[--seed_count].data);
}

/* ---- damage ---- */

static struct rng rng;

/* Replaces `gone` bytes at an offset. */
static void splice(struct buf *input, size_t at, size_t gone, struct slice with)
{
    struct buf out;
    buf_init(&out, 2 * INPUT_BYTES);
    CHECK(buf_append(&out, input->data, at) == 0 && buf_append(&out, with.data, with.len) == 0 &&
          buf_append(&out, input->data + at + gone, input->len - at - gone) == 0);
    buf_fini(input);
    *input = out;
}

static struct slice piece_of(struct slice bytes)
{
    size_t at = rng_below(&rng, bytes.len + 1), len = rng_below(&rng, bytes.len - at + 1);
    return slice_of((const uint8_t *)bytes.data + at, len);
}

static void change(struct buf *input)
{
    /* ends of ranges, and what begins the values of msgpack and JSON */
    static const uint8_t special[] = {0x00, 0x01, 0x7f, 0x80, 0x90, 0xa0, 0xc0, 0xc3, 0xc4, 0xc6,
                                      0xcc, 0xcf, 0xd3, 0xdb, 0xdd, 0xe0, 0xff, '"',  '\\', '{',
                                      '}',  '[',  ']',  ',',  ':',  '\n', ' ',  '%',  '&',  '-'};
    size_t at = rng_below(&rng, input->len + 1), left = input->len - at;
    uint8_t byte =
        rng_below(&rng, 2) ? special[rng_below(&rng, sizeof(special))] : (uint8_t)rng_next(&rng);
    switch (rng_below(&rng, 7)) {
    case 0:
        splice(input, at, left > 0, slice_of(&byte, 1));
        return;
    case 1:
        splice(input, at, 0, slice_of(&byte, 1));
        return;
    case 2:
        splice(input, at, rng_below(&rng, left + 1), slice_of(NULL, 0));
        return;
    case 3: { /* a part of another one, or of this one again */
        const struct slice piece = piece_of(seeds[rng_below(&rng, seed_count)]);
        splice(input, at, rng_below(&rng, 2) ? 0 : rng_below(&rng, left + 1), piece);
        return;
    }
    default:
        if (left > 0)
            input->data[at] ^= (uint8_t)(1u << rng_below(&rng, 8));
    }
}

/* ---- running ---- */

static const struct fuzz_target *running;
static uint64_t base_seed = 1;
static char replay_line[160]; /* how to replay the present input */

/* Signals and sanitizers call this at the end of the process. */
static void report_input(void)
{
    (void)!write(STDERR_FILENO, replay_line, strlen(replay_line));
}

static void on_signal(int number)
{
    report_input();
    signal(number, SIG_DFL);
    raise(number);
}

void __sanitizer_set_death_callback(void (*callback)(void)) __attribute__((weak));

static void try_number(uint64_t number)
{
    struct buf input;
    snprintf(replay_line, sizeof(replay_line), "failed with: --replay %s %lu --seed %lu\n",
             running->name, number, base_seed);
    rng_init(&rng, base_seed * 1000000007 + number);
    buf_init(&input, 2 * INPUT_BYTES);
    const struct slice seed = seeds[number % seed_count];
    CHECK(buf_append(&input, seed.data, seed.len) == 0);
    for (uint64_t left = number < seed_count ? 0 : 1 + rng_below(&rng, CHANGES_MAX); left > 0;
         left--)
        change(&input);
    /* an exact copy, so that a sanitizer detects reads beyond it */
    uint8_t *copy = malloc(input.len > 0 ? input.len : 1);
    CHECK(copy != NULL);
    memcpy(copy, input.len > 0 ? input.data : copy, input.len);
    if (input.len <= INPUT_BYTES)
        running->try_input(slice_of(copy, input.len));
    free(copy);
    buf_fini(&input);
}

static void write_seeds(const char *folder)
{
    char path[512];
    snprintf(path, sizeof(path), "%s/%s", folder, running->name);
    CHECK(mkdir(folder, 0777) == 0 || access(folder, W_OK) == 0);
    CHECK(mkdir(path, 0777) == 0 || access(path, W_OK) == 0);
    for (unsigned i = 0; i < seed_count; i++) {
        snprintf(path, sizeof(path), "%s/%s/seed-%u", folder, running->name, i);
        FILE *file = fopen(path, "w");
        CHECK(file != NULL);
        CHECK(fwrite(seeds[i].data, 1, seeds[i].len, file) == seeds[i].len && fclose(file) == 0);
    }
}

static void try_file(const char *path)
{
    struct buf input;
    uint8_t bytes[4096];
    size_t len;
    FILE *file = fopen(path, "r");
    CHECK(file != NULL);
    buf_init(&input, 64 * INPUT_BYTES);
    while ((len = fread(bytes, 1, sizeof(bytes), file)) > 0)
        CHECK(buf_append(&input, bytes, len) == 0);
    fclose(file);
    running->try_input(buf_slice(&input));
    buf_fini(&input);
}

int main(int argc, char **argv)
{
    uint64_t inputs = 20000;
    const char *replay = NULL, *number = "0", *folder = NULL, *file = NULL;
    for (int i = 1; i < argc; i++) {
        if (strcmp(argv[i], "--inputs") == 0 && i + 1 < argc)
            inputs = strtoull(argv[++i], NULL, 10);
        else if (strcmp(argv[i], "--seed") == 0 && i + 1 < argc)
            base_seed = strtoull(argv[++i], NULL, 10);
        else if (strcmp(argv[i], "--seeds") == 0 && i + 1 < argc)
            folder = argv[++i];
        else if (strcmp(argv[i], "--replay") == 0 && i + 2 < argc)
            replay = argv[++i], number = argv[++i];
        else if (strcmp(argv[i], "--file") == 0 && i + 2 < argc)
            replay = argv[++i], file = argv[++i];
        else
            return fprintf(stderr, "see tests/fuzz/mutate.c\n"), 2;
    }
    signal(SIGABRT, on_signal);
    signal(SIGSEGV, on_signal);
    if (__sanitizer_set_death_callback != NULL)
        __sanitizer_set_death_callback(report_input);
    for (running = fuzz_targets; running->name != NULL; running++) {
        if (replay != NULL && strcmp(replay, running->name) != 0)
            continue;
        running->give_seeds(add_seed);
        if (folder != NULL)
            write_seeds(folder);
        else if (file != NULL)
            try_file(file);
        else if (replay != NULL)
            try_number(strtoull(number, NULL, 10));
        else
            for (uint64_t i = 0; i < (strstr(running->name, FUZZ_SLOW) ? inputs / 100 : inputs);
                 i++)
                try_number(i);
        drop_seeds();
    }
    free(seeds);
    return 0;
}
