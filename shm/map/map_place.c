/* map_place.c - see map_place.h. */
#include "shm/map/map_place.h"

#include <string.h>

int map_key_order(const MDB_val *a, const void *b, size_t b_len)
{
    size_t common = a->mv_size < b_len ? a->mv_size : b_len;
    int order = common > 0 ? memcmp(a->mv_data, b, common) : 0;

    return order != 0 ? order : (a->mv_size > b_len) - (a->mv_size < b_len);
}

/* No key comes before one zero byte. */
void map_place_enter(struct map_place *place, unsigned database)
{
    *place = (struct map_place){.database = database, .len = 1};
}

void map_place_follow(struct map_place *place, const MDB_val *key)
{
    memcpy(place->key, key->mv_data, key->mv_size);
    place->key[key->mv_size] = 0;
    place->len = key->mv_size + 1;
}

bool map_place_has_passed(const struct map_place *place, unsigned database, const MDB_val *key)
{
    return database != place->database ? database < place->database
                                       : map_key_order(key, place->key, place->len) < 0;
}
