/* sequence.h - a sequence lock: guards words of shared memory that belong together.
 *
 * One process writes, any number read. The sequence is odd during a write. A reader copies the
 * words, and tries again if the sequence was odd or has changed. A writer that is killed during a
 * write leaves it odd until somebody writes again, so readers must give up after some tries. */
#ifndef INSI_SHM_SEQUENCE_H
#define INSI_SHM_SEQUENCE_H

#include <stdatomic.h>
#include <stdint.h>

#define SEQUENCE_TRIES 200

/* Makes the sequence odd and returns it. If it is already odd, its writer has died. The next odd
 * number then shows readers that the record has changed. */
static inline uint64_t sequence_lock(_Atomic uint64_t *word)
{
    uint64_t sequence = (atomic_load_explicit(word, memory_order_relaxed) + 1) | 1;
    atomic_store_explicit(word, sequence, memory_order_relaxed);
    atomic_thread_fence(memory_order_release);
    return sequence;
}

static inline void sequence_unlock(_Atomic uint64_t *word, uint64_t sequence)
{
    atomic_store_explicit(word, sequence + 1, memory_order_release);
}

/* To be called before the words are copied. */
static inline uint64_t sequence_begin_read(const _Atomic uint64_t *word)
{
    return atomic_load_explicit((_Atomic uint64_t *)word, memory_order_acquire);
}

/* Whether the words that were copied since sequence_begin_read belong together. */
static inline bool sequence_holds(const _Atomic uint64_t *word, uint64_t before)
{
    atomic_thread_fence(memory_order_acquire);
    if ((before & 1) == 0 &&
        atomic_load_explicit((_Atomic uint64_t *)word, memory_order_relaxed) == before)
        return true;
#if defined(__x86_64__) || defined(__i386__)
    __builtin_ia32_pause();
#endif
    return false;
}

#endif
