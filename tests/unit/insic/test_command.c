/* The table of commands: names are matched as a whole, and its rows are consistent. */
#include <criterion/criterion.h>
#include <ctype.h>
#include <stdlib.h>
#include <string.h>

#include "base/error.h"
#include "insic/command.h"
#include "tests/unit/insic/capture.h"

static const char *find(const char *first, const char *second, unsigned *used)
{
    char a[32], b[32];
    char *words[] = {a, b};
    snprintf(a, sizeof(a), "%s", first);
    snprintf(b, sizeof(b), "%s", second ? second : "");
    const struct insic_command *command = command_find(words, second ? 2 : 1, used);
    return command ? command->name : "none";
}

Test(command, one_word_or_two_name_a_command)
{
    unsigned used;
    cr_expect_str_eq(find("get", "x", &used), "get");
    cr_expect_eq(used, 1);
    cr_expect_str_eq(find("get", NULL, &used), "get");
    cr_expect_str_eq(find("api", "add", &used), "api add");
    cr_expect_eq(used, 2);
    cr_expect_str_eq(find("iterate", "prefix", &used), "iterate prefix");
    cr_expect_str_eq(find("api", NULL, &used), "none");
    cr_expect_str_eq(find("api", "ad", &used), "none");
    cr_expect_str_eq(find("ap", "add", &used), "none");
    cr_expect_str_eq(find("api add", NULL, &used), "none");
    cr_expect_str_eq(find("ge", NULL, &used), "none");
    cr_expect_str_eq(find("gett", NULL, &used), "none");
    cr_expect_str_eq(find("", NULL, &used), "none");
    cr_expect(command_is_group("api") && command_is_group("iterate"));
    cr_expect_not(command_is_group("get") || command_is_group("ap") || command_is_group(""));
}

static const struct insic_command *named(const char *name)
{
    const struct insic_command *command = command_table;
    while (strcmp(command->name, name) != 0)
        command++;
    return command;
}

Test(command, the_usage_defines_the_number_of_arguments)
{
    static const struct {
        const char *name;
        unsigned least, most;
    } cases[] = {{"ping", 0, 0},       {"get", 1, 1},       {"cas", 3, 3},
                 {"atomic new", 1, 2}, {"queue pop", 1, 1}, {"iterate prefix", 1, 3},
                 {"publish", 2, 2}};
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        cr_expect_eq(arguments_least(named(cases[i].name)->arguments), cases[i].least, "%s",
                     cases[i].name);
        cr_expect_eq(arguments_most(named(cases[i].name)->arguments), cases[i].most, "%s",
                     cases[i].name);
    }
}

/* A command has a function, or it is a call with a field for each argument, or one that reads a
 * key. */
Test(command, each_row_of_the_table_can_be_run)
{
    for (const struct insic_command *command = command_table; command->name; command++) {
        unsigned fields = 0;
        while (command->fields[fields].name)
            fields++;
        cr_expect_neq(command->run == NULL, command->path == NULL, "%s", command->name);
        if (command->path)
            cr_expect_eq(arguments_most(command->arguments), fields > 0 ? fields : 1, "%s",
                         command->name);
        cr_expect(command->run || fields > 0 || command->prints, "%s", command->name);
        cr_expect(islower((unsigned char)command->help[0]), "%s", command->name);
    }
}

Test(command, no_name_stands_twice_or_hides_another)
{
    for (const struct insic_command *a = command_table; a->name; a++)
        for (const struct insic_command *b = command_table; b < a; b++) {
            cr_expect_str_neq(a->name, b->name);
            const size_t len = strlen(b->name); /* the first row that fits is taken */
            cr_expect_not(strncmp(a->name, b->name, len) == 0 && a->name[len] == ' ', "%s",
                          a->name);
        }
}

Test(command, usage_shows_the_root_flag_where_it_is_needed)
{
    char *text = NULL;
    size_t len = 0;
    unsigned used;
    char api[] = "api", add[] = "add", get[] = "get";
    char *add_words[] = {api, add}, *get_words[] = {get};
    FILE *out = open_memstream(&text, &len);
    command_print_usage(out, command_find(add_words, 2, &used));
    command_print_usage(out, command_find(get_words, 1, &used));
    fclose(out);
    cr_expect_str_eq(text, "Usage: insic --root api add <name> [--scope ID] [--rights read] "
                           "[--prefix a/] [--expires-in 24h]\n"
                           "Usage: insic get <key> [--raw] [--stale]\n");
    free(text);
}

Test(command, what_needs_root_is_refused_before_anything_is_read)
{
    char api[] = "api", list[] = "list";
    char *words[] = {api, list};
    const struct options options = {.words = words, .word_count = 2, .config = "/nowhere"};
    capture_begin();
    cr_expect_eq(command_run(&options), E_DENIED);
    char *text = capture_end();
    cr_expect_str_eq(text, "Error: api list requires --root flag\n");
    free(text);
}

Test(command, the_cluster_commands_take_the_root_token_from_anywhere_but_join_from_root)
{
    static const struct {
        char words[3][8];
        unsigned count;
        const char *refusal; /* without any token */
    } cases[] = {{{"cluster"}, 1, "Error: cluster requires --root flag\n"},
                 {{"remove", "n"}, 2, "Error: remove requires --root flag\n"},
                 {{"join", "a", "b"}, 3, "Error: join requires --root flag\n"}};
    unsetenv("INSI_API_KEY");
    for (unsigned i = 0; i < 3; i++) {
        char words[3][8];
        char *pointers[] = {words[0], words[1], words[2]};
        memcpy(words, cases[i].words, sizeof(words));
        struct options options = {.words = pointers, .word_count = cases[i].count};
        options.config = "/nowhere";
        capture_begin();
        cr_expect_eq(command_run(&options), E_DENIED);
        char *text = capture_end();
        cr_expect_str_eq(text, cases[i].refusal);
        free(text);
        options.key = "a token";
        capture_begin();
        bool is_join = strcmp(words[0], "join") == 0;
        cr_expect_eq(command_run(&options), is_join ? E_DENIED : E_INVALID, "%s", words[0]);
        free(capture_end()); /* the configuration is not there */
    }
}
