/* figures.c - collects the members' figures for operators. */
#include "procs/raft/admin/figures.h"

/* ---- known figures ---- */

/* Also frees slots for new members. */
static void figures_forget_old(struct figures *figures)
{
    struct peer_figures *known = &figures->known;
    uint64_t now_ns = loop_now_ns(figures->loop);
    for (uint32_t i = known->count; i > 0; i--) {
        if (figures->known_ns[i - 1] + FIGURES_KEPT_NS > now_ns)
            continue;
        known->count--;
        known->list[i - 1] = known->list[known->count];
        figures->known_ns[i - 1] = figures->known_ns[known->count];
    }
}

static void figures_note(struct figures *figures, const struct peer_figures_of *received)
{
    struct peer_figures *known = &figures->known;
    uint32_t at = 0;
    while (at < known->count && known->list[at].id != received->id)
        at++;
    if (at == RAFT_MEMBERS_MAX)
        return;
    known->count += at == known->count;
    known->list[at] = *received;
    figures->known_ns[at] = loop_now_ns(figures->loop);
}

void figures_read(struct figures *figures, struct slice name, struct msg_figures *out)
{
    const struct member *self = members_find(&figures->group->members, figures->group->raft_id);
    const struct peer *peer = peers_by_name(figures->peers, name);
    msg_figures_set_unknown(out);
    if (self && slice_equal(slice_text(self->name), name)) {
        figures->read_own(figures->arg, out);
        return;
    }
    figures_forget_old(figures);
    for (uint32_t i = 0; peer && i < figures->known.count; i++)
        if (figures->known.list[i].id == peer_info(peer)->id)
            *out = figures->known.list[i].figures;
}

/* ---- messages ---- */

void figures_send_own(const struct figures *figures, struct peer *leader)
{
    struct peer_figures own = {.count = 1, .list = {{.id = figures->group->raft_id}}};
    figures->read_own(figures->arg, &own.list[0].figures);
    (void)peer_send_figures(leader, &own); /* if this is lost, the next report repeats them */
}

void figures_send_all(struct figures *figures, struct peer *peer)
{
    figures_forget_old(figures);
    struct peer_figures all = figures->known;
    if (all.count == RAFT_MEMBERS_MAX)
        all.count--;
    struct peer_figures_of *own = &all.list[all.count++];
    own->id = figures->group->raft_id;
    figures->read_own(figures->arg, &own->figures);
    (void)peer_send_figures(peer, &all);
}

void figures_on_message(struct figures *figures, struct unpack *body)
{
    struct peer_figures received;
    if (peer_figures_decode(&received, body) != 0)
        return;
    figures_forget_old(figures);
    for (uint32_t i = 0; i < received.count; i++)
        if (received.list[i].id != figures->group->raft_id)
            figures_note(figures, &received.list[i]);
}
