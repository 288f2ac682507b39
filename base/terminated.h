/* terminated.h - initializes an array of a fixed size whose elements end with a terminator.
 *
 *     const char *names[4] = {TERMINATED(const char *, NULL, "key", "after")};
 *
 * A plain list may fill the array, and then silently lacks its terminator. This one does not
 * compile, whatever the flags for warnings: "array index in initializer exceeds array bounds". */
#ifndef INSI_BASE_TERMINATED_H
#define INSI_BASE_TERMINATED_H

/* With the designator [0], GCC lets the elements leave out their last members. */
#define TERMINATED(type, end, ...)                                                                 \
    __VA_ARGS__, [sizeof((type[]){[0] = __VA_ARGS__}) / sizeof(type)] = end

#endif
