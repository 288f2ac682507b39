/* libgit2.c - keeps Criterion from starting libgit2.
 *
 * libgit2 would parse all of the system's CA certificates in the process of each test, which takes
 * longer than most tests. Criterion needs it only for the diffs of <criterion/new/assert.h>, which
 * no test includes.
 */
int git_libgit2_init(void);
int git_libgit2_shutdown(void);

int git_libgit2_init(void)
{
    return 1;
}

int git_libgit2_shutdown(void)
{
    return 0;
}
