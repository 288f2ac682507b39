/* rng.h - seeded, repeatable random numbers (splitmix64, Steele et al. 2014). Do not use them for
 * secrets; token.h creates those. The caller owns the state, so that a simulation controls every
 * random choice. The numbers never change, because the backoff of jobs depends on them. */
#ifndef INSI_BASE_RNG_H
#define INSI_BASE_RNG_H

#include <stdint.h>

struct rng {
    uint64_t state;
};

void rng_init(struct rng *rng, uint64_t seed);
uint64_t rng_next(struct rng *rng);
uint64_t rng_below(struct rng *rng, uint64_t bound); /* 0 <= result < bound, unbiased; bound > 0 */
uint64_t rng_between(struct rng *rng, uint64_t low, uint64_t high); /* both inclusive */

#endif
