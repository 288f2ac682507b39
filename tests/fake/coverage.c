/* coverage.c - saves the counts of `make coverage` in a process that ends with _exit, as workers
 * do. Programs are linked with --wrap=_exit. */

/* NOLINTBEGIN(bugprone-reserved-identifier,cert-dcl*): gcov and the linker choose these names */
void __gcov_dump(void);
[[noreturn]] void __real__exit(int status);
[[noreturn]] void __wrap__exit(int status);

void __wrap__exit(int status)
{
    __gcov_dump();
    __real__exit(status);
}
/* NOLINTEND(bugprone-reserved-identifier,cert-dcl*) */
