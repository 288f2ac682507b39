/* pool.c - replaces h2o's pool allocator in a gateway with sanitizers.
 *
 * h2o cuts small allocations from chunks that it recycles, so AddressSanitizer would see neither
 * their bounds nor their end. Here each is a block of its own, as h2o's large ones are. */
#include <h2o/memory.h>
#include <stddef.h>

/* h2o_mem_clear_pool frees a list of these. h2o 2.2.5 does not publish the definition. */
struct st_h2o_mem_pool_direct_t {
    struct st_h2o_mem_pool_direct_t *next;
    alignas(max_align_t) char bytes[];
};

void *h2o_mem_alloc_pool(h2o_mem_pool_t *pool, size_t sz)
{
    struct st_h2o_mem_pool_direct_t *block = h2o_mem_alloc(sizeof(*block) + sz);
    block->next = pool->directs;
    pool->directs = block;
    return block->bytes;
}
