/* wal_entry_id.h - names an entry, or the end of a log. */
#ifndef INSI_RAFT_WAL_ENTRY_ID_H
#define INSI_RAFT_WAL_ENTRY_ID_H

#include <stdint.h>

struct wal_entry_id {
    uint64_t index, term;
};

/* The order of elections: the term decides first. A log that ends before an entry lacks it. */
static inline bool wal_entry_id_is_before(struct wal_entry_id a, struct wal_entry_id b)
{
    return a.term < b.term || (a.term == b.term && a.index < b.index);
}

#endif
