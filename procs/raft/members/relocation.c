/* relocation.c - see relocation.h. */
#include "procs/raft/members/relocation.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "base/error.h"
#include "base/log.h"
#include "base/os/file.h"
#include "procs/raft/peers/peer_address.h"

#define RELOCATION_FILE "addresses"
#define RELOCATION_LINE_BYTES (MEMBER_ADDRESS_BYTES + 16)
#define RELOCATION_FORMER_BYTES ((size_t)4 * RAFT_MEMBERS_MAX * RELOCATION_LINE_BYTES)
#define RELOCATION_FILE_BYTES                                                                      \
    (RELOCATION_FORMER_BYTES + (size_t)LIMIT_NODES * RELOCATION_LINE_BYTES)

static bool relocation_has_line(const struct buf *text, const char *kind, const char *address)
{
    char line[RELOCATION_LINE_BYTES];
    snprintf(line, sizeof(line), "%s %s\n", kind, address);
    return text->len > 0 && memmem(text->data, text->len, line, strlen(line));
}

/* False: the configuration does not say where other nodes reach this one. */
static bool relocation_configured(char out[MEMBER_ADDRESS_BYTES], const struct config_node *node)
{
    return member_print_address(out, &node->raft_address) == 0 && !peer_address_is_any(out);
}

void relocation_init(struct relocation *relocation, const struct process *process)
{
    char path[PATH_JOIN_BYTES], address[MEMBER_ADDRESS_BYTES];
    struct buf *stored = &relocation->stored;
    *relocation = (struct relocation){.process = process};
    buf_init(&relocation->former, RELOCATION_FORMER_BYTES);
    buf_init(stored, RELOCATION_FILE_BYTES);
    const int error = file_read(stored, path_join(path, process->paths.data, RELOCATION_FILE));
    if (error != 0 && (error != E_IO || errno != ENOENT))
        LOG_WARN("mark_not_readable", LOG_STR("file", path), LOG_CAUSE(error, errno));
    if (error != 0 || stored->len == 0)
        return;
    const uint8_t *former = memmem(stored->data, stored->len, "former ", strlen("former "));
    if (former)
        buf_append(&relocation->former, former, stored->len - (size_t)(former - stored->data));
    for (unsigned i = 0; i < process->config.node_count; i++)
        relocation->is_familiar |= relocation_configured(address, &process->config.nodes[i]) &&
                                   relocation_has_line(stored, "configured", address);
}

static bool relocation_is_confirmed(const struct config *config, const struct members *members)
{
    char address[MEMBER_ADDRESS_BYTES];
    bool has_address = false;
    for (unsigned i = 0; i < config->node_count; i++) {
        if (!relocation_configured(address, &config->nodes[i]))
            continue;
        has_address = true;
        for (uint32_t k = 0; k < members->count; k++)
            if (strcmp(members->list[k].raft_address, address) == 0)
                return true;
    }
    return !has_address;
}

static void relocation_note_former(struct relocation *relocation, const struct member *member)
{
    char address[MEMBER_ADDRESS_BYTES];
    const struct config_node *node = config_find_node(&relocation->process->config, member->name);
    if (node == relocation->process->self || (node && !relocation_configured(address, node)) ||
        relocation_has_line(&relocation->former, "former", member->raft_address))
        return;
    buf_printf(&relocation->former, "former %s\n", member->raft_address);
    LOG_WARN("address_not_dialed", LOG_STR("member", member->name),
             LOG_STR("address", member->raft_address),
             LOG_STR("reason", "the configuration shares no address with the log, so this node is "
                               "part of a copy of its cluster, or all nodes have moved"),
             LOG_STR("help", "if the other nodes still run at their old addresses, give them this "
                             "file, and reload them"));
}

static void relocation_store(struct relocation *relocation)
{
    char path[PATH_JOIN_BYTES], address[MEMBER_ADDRESS_BYTES];
    const struct config *config = &relocation->process->config;
    struct buf text;
    buf_init(&text, RELOCATION_FILE_BYTES);
    for (unsigned i = 0; i < config->node_count; i++)
        if (relocation_configured(address, &config->nodes[i]))
            buf_printf(&text, "configured %s\n", address);
    buf_append(&text, relocation->former.data, relocation->former.len);
    if (!slice_equal(buf_slice(&text), buf_slice(&relocation->stored)) &&
        file_replace_surely(path_join(path, relocation->process->paths.data, RELOCATION_FILE),
                            buf_slice(&text)) != 0)
        LOG_WARN("addresses_not_stored", LOG_STR("path", path), LOG_ERRNO(errno));
    buf_fini(&relocation->stored);
    relocation->stored = text;
}

void relocation_filter(struct relocation *relocation, struct members *members)
{
    const struct process *process = relocation->process;
    if (members->count == (members_named(members, slice_text(process->node)) ? 1 : 0))
        return; /* there is nobody to dial */
    const bool is_relocated =
        !relocation->is_familiar && !relocation_is_confirmed(&process->config, members);
    relocation->is_familiar = !is_relocated; /* a reload does not make this node a copy */
    for (uint32_t i = 0; i < members->count; i++) {
        struct member *member = &members->list[i];
        if (is_relocated)
            relocation_note_former(relocation, member);
        if (relocation_has_line(&relocation->former, "former", member->raft_address))
            member->raft_address[0] = '\0';
    }
    relocation_store(relocation);
}

bool relocation_correct(const struct relocation *relocation, const struct member *member,
                        struct member *out)
{
    const struct config_node *node = config_find_node(&relocation->process->config, member->name);
    *out = *member;
    return node && relocation_has_line(&relocation->former, "former", member->raft_address) &&
           relocation_configured(out->raft_address, node) &&
           member_print_address(out->http_address, &node->http_address) == 0;
}
