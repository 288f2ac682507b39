/* lmdb_1.c - a library to preload (LD_PRELOAD) into a node: its LMDB calls itself release 1.0. */
char *mdb_version(int *major, int *minor, int *patch);

char *mdb_version(int *major, int *minor, int *patch)
{
    static char text[] = "LMDB 1.0.0";
    if (major)
        *major = 1;
    if (minor)
        *minor = 0;
    if (patch)
        *patch = 0;
    return text;
}
