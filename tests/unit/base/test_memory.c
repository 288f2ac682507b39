/* The memory and the cores of a node, by trees of cgroups as systems and containers show them. */
#include <criterion/criterion.h>
#include <limits.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#include "base/config/config.h"
#include "base/os/cores.h"
#include "base/os/file.h"
#include "base/os/memory.h"

#define MIB (1ull << 20)

static char root[64];
static struct memory_places places;
static struct memory memory;

static void begin(void)
{
    strcpy(root, "/tmp/insi-memory-XXXXXX");
    cr_assert_not_null(mkdtemp(root));
}

static void end(void)
{
    cr_expect_eq(path_remove_tree(root), 0);
}

TestSuite(memory, .init = begin, .fini = end, .timeout = 60);
TestSuite(cores, .init = begin, .fini = end, .timeout = 60);

/* A file of the made-up system. */
__attribute__((format(printf, 2, 3))) static void put(const char *name, const char *format, ...)
{
    char path[PATH_BYTES], folder[PATH_BYTES], text[4096];
    va_list arguments;

    snprintf(path, sizeof(path), "%s/%s", root, name);
    snprintf(folder, sizeof(folder), "%s", path);
    *strrchr(folder, '/') = '\0';
    cr_assert_eq(path_make_folder(folder), 0);
    va_start(arguments, format);
    vsnprintf(text, sizeof(text), format, arguments);
    va_end(arguments);
    cr_assert_eq(file_replace(path, slice_text(text)), 0);
}

static void machine(unsigned long long all_mib, unsigned long long left_mib)
{
    put("proc/meminfo",
        "MemTotal:       %llu kB\nMemFree:          100 kB\nMemAvailable:   %llu kB\n",
        all_mib * 1024, left_mib * 1024);
}

/* A cgroup of v2. limit_mib 0: none. */
static void group_v2(const char *path, unsigned long long limit_mib, unsigned long long used_mib,
                     unsigned long long files_mib)
{
    char name[PATH_BYTES], limit[32] = "max";

    if (limit_mib > 0)
        snprintf(limit, sizeof(limit), "%llu", limit_mib * MIB);
    snprintf(name, sizeof(name), "sys/fs/cgroup%s/memory.max", path);
    put(name, "%s\n", limit);
    snprintf(name, sizeof(name), "sys/fs/cgroup%s/memory.current", path);
    put(name, "%llu\n", used_mib * MIB);
    snprintf(name, sizeof(name), "sys/fs/cgroup%s/memory.stat", path);
    put(name, "anon 1\nfile %llu\nshmem 4096\ninactive_file %llu\nactive_file %llu\n",
        used_mib * MIB, files_mib * MIB / 2, files_mib * MIB / 2);
}

static void group_v1(const char *path, unsigned long long limit_mib, unsigned long long used_mib,
                     unsigned long long files_mib)
{
    char name[PATH_BYTES];

    snprintf(name, sizeof(name), "sys/fs/cgroup/memory%s/memory.limit_in_bytes", path);
    put(name, "%llu\n", limit_mib > 0 ? limit_mib * MIB : 9223372036854771712ull);
    snprintf(name, sizeof(name), "sys/fs/cgroup/memory%s/memory.usage_in_bytes", path);
    put(name, "%llu\n", used_mib * MIB);
    snprintf(name, sizeof(name), "sys/fs/cgroup/memory%s/memory.stat", path);
    put(name, "inactive_file 7\nactive_file 7\ntotal_inactive_file %llu\ntotal_active_file %llu\n",
        files_mib * MIB / 2, files_mib * MIB / 2);
}

static void mounts_v2(const char *mounted)
{
    put("proc/self/mountinfo",
        "22 28 0:21 / /proc rw,relatime shared:5 - proc proc rw\n"
        "30 23 0:26 %s /sys/fs/cgroup rw,nosuid shared:9 - cgroup2 cgroup2 rw,nsdelegate\n",
        mounted);
}

static void mounts_v1(const char *mounted)
{
    put("proc/self/mountinfo",
        "33 32 0:30 %s /sys/fs/cgroup/cpu rw,relatime - cgroup cgroup rw,cpu\n"
        "36 32 0:33 %s /sys/fs/cgroup/memory rw,relatime master:3 - cgroup cgroup rw,memory\n"
        "42 32 0:39 / /sys/fs/cgroup/unified rw,relatime - cgroup2 cgroup2 rw\n",
        mounted, mounted);
}

/* by: NULL for the machine, or the folder below sys/fs/cgroup. */
static void expect(unsigned long long limit_mib, unsigned long long free_mib, const char *by)
{
    char folder[PATH_BYTES] = "";

    memory_find(&places, root);
    memory_measure(&places, &memory);
    if (by != NULL)
        snprintf(folder, sizeof(folder), "%s/sys/fs/cgroup%s", root, by);
    cr_assert_eq(memory.limit_bytes, limit_mib * MIB, "%llu MiB",
                 (unsigned long long)memory.limit_bytes / MIB);
    cr_assert_eq(memory.free_bytes, free_mib * MIB, "%llu MiB",
                 (unsigned long long)memory.free_bytes / MIB);
    cr_assert_str_eq(memory.limited_by, folder);
}

Test(memory, is_the_machines_where_no_cgroup_has_a_limit)
{
    machine(2048, 1500);
    expect(2048, 1500, NULL);
    mounts_v2("/");
    put("proc/self/cgroup", "0::/user.slice\n");
    group_v2("/user.slice", 0, 900, 100);
    expect(2048, 1500, NULL);
}

Test(memory, of_nested_cgroups_is_the_smallest_limit_up_the_tree)
{
    machine(2048, 1500);
    mounts_v2("/");
    put("proc/self/cgroup", "0::/kube/pod/database\n");
    group_v2("/kube/pod/database", 512, 100, 0);
    group_v2("/kube/pod", 256, 180, 20); /* another container of the pod takes most of it */
    group_v2("/kube", 0, 700, 0);
    expect(256, 96, "/kube/pod");
}

Test(memory, that_is_left_may_be_least_in_another_cgroup_than_the_limit)
{
    machine(2048, 1500);
    mounts_v2("/");
    put("proc/self/cgroup", "0::/slice/insi\n");
    group_v2("/slice/insi", 256, 100, 0);
    group_v2("/slice", 1024, 1000, 0);
    expect(256, 24, "/slice/insi");
}

Test(memory, of_version_1_is_found_as_well)
{
    machine(2048, 1500);
    mounts_v1("/");
    put("proc/self/cgroup", "5:cpuacct,cpu:/a\n4:memory:/docker/1234\n0::/init.scope\n");
    group_v1("/docker/1234", 256, 200, 60);
    group_v1("/docker", 0, 900, 0);
    expect(256, 116, "/memory/docker/1234");
}

Test(memory, of_a_container_that_sees_only_its_own_cgroup)
{
    machine(2048, 1500);
    mounts_v1("/docker/1234"); /* the mount has the host's name for the cgroup */
    put("proc/self/cgroup", "4:memory:/docker/1234\n");
    group_v1("", 128, 28, 0);
    expect(128, 100, "/memory");
    mounts_v1("/docker/1234"); /* and in a cgroup below it */
    put("proc/self/cgroup", "4:memory:/docker/1234/insi\n");
    group_v1("/insi", 64, 14, 0);
    expect(64, 50, "/memory/insi");
    put("proc/self/cgroup", "4:memory:/elsewhere/on/the/host\n");
    expect(128, 100, "/memory");
}

Test(memory, of_a_container_with_a_namespace_of_its_own)
{
    machine(2048, 1500);
    mounts_v2("/");
    put("proc/self/cgroup", "0::/\n");
    group_v2("", 300, 100, 50);
    expect(300, 250, "");
}

Test(memory, ends_where_the_kernel_begins_to_slow_processes_down)
{
    machine(2048, 1500);
    mounts_v2("/");
    put("proc/self/cgroup", "0::/insi\n");
    group_v2("/insi", 512, 100, 0);
    put("sys/fs/cgroup/insi/memory.high", "%llu\n", 200 * MIB);
    expect(200, 100, "/insi");
}

Test(memory, that_is_used_up_is_none)
{
    machine(2048, 1500);
    mounts_v2("/");
    put("proc/self/cgroup", "0::/insi\n");
    group_v2("/insi", 100, 130, 0); /* the limit was lowered */
    expect(100, 0, "/insi");
}

Test(memory, of_which_nothing_can_be_read_has_no_limit)
{
    memory_find(&places, root);
    memory_measure(&places, &memory);
    cr_assert_eq(memory.limit_bytes, UINT64_MAX);
    cr_assert_eq(memory.free_bytes, UINT64_MAX);
}

Test(memory, of_this_machine_is_found)
{
    memory_find(&places, "");
    memory_measure(&places, &memory);
    cr_assert_lt(memory.limit_bytes, 1ull << 50);
    cr_assert_gt(memory.free_bytes, 0);
    cr_assert_leq(memory.free_bytes, memory.limit_bytes);
}

Test(memory, is_shared_by_the_nodes_that_were_started_together)
{
    unsetenv(MEMORY_NODES_ENV);
    cr_assert_eq(memory_nodes(), 1);
    setenv(MEMORY_NODES_ENV, "3", 1);
    cr_assert_eq(memory_nodes(), 3);
    setenv(MEMORY_NODES_ENV, "many", 1);
    cr_assert_eq(memory_nodes(), 1);
}

Test(memory, of_a_process_without_mapped_files)
{
    const size_t bytes = 32 * MIB;
    uint64_t before = memory_of_process((uint64_t)getpid());
    char *used = malloc(bytes);
    cr_assert_not_null(used);
    memset(used, 1, bytes);
    uint64_t after = memory_of_process((uint64_t)getpid());
    cr_assert(before > 0 && after >= before + bytes && after < before + 2 * bytes);
    free(used);
    cr_assert_eq(memory_of_process(UINT64_MAX), 0);
}

Test(memory, maps_fit_the_address_space)
{
    static const struct {
        unsigned address_bits, map_bits;
    } kernels[] = {{36, 33}, {39, 36}, {42, 39}, {47, 40}, {48, 40}, {52, 40}};
    for (size_t i = 0; i < sizeof(kernels) / sizeof(kernels[0]); i++) {
        uint64_t end = 1ull << kernels[i].address_bits, wanted = 1ull << kernels[i].map_bits;
        cr_assert_eq(memory_map_bytes_below(end - 1), wanted);
        cr_assert_eq(memory_map_bytes_below(end - end / 4), wanted, "a stack at a random place");
    }
    for (unsigned i = 0; i < 5; i++)
        cr_assert_neq(mmap(NULL, memory_map_bytes(), PROT_NONE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0),
                      MAP_FAILED);
}

Test(cores, of_nested_cgroups_are_the_smallest_quota_rounded_up)
{
    cr_assert_eq(cores_quota(root), UINT_MAX);
    mounts_v2("/");
    put("proc/self/cgroup", "0::/pod/database\n");
    put("sys/fs/cgroup/pod/database/cpu.max", "max 100000\n");
    cr_assert_eq(cores_quota(root), UINT_MAX);
    put("sys/fs/cgroup/pod/cpu.max", "400000 100000\n");
    cr_assert_eq(cores_quota(root), 4);
    put("sys/fs/cgroup/cpu.max", "250000 100000\n");
    cr_assert_eq(cores_quota(root), 3);
    put("sys/fs/cgroup/pod/database/cpu.max", "10000 100000\n");
    cr_assert_eq(cores_quota(root), 1);
}

Test(cores, of_a_container_with_cgroups_v1)
{
    mounts_v1("/docker/a");
    put("proc/self/cgroup", "5:cpu,cpuacct:/docker/a\n4:cpuset:/other\n");
    put("sys/fs/cgroup/cpu/cpu.cfs_period_us", "50000\n");
    put("sys/fs/cgroup/cpu/cpu.cfs_quota_us", "-1\n");
    cr_assert_eq(cores_quota(root), UINT_MAX);
    put("sys/fs/cgroup/cpu/cpu.cfs_quota_us", "300000\n");
    cr_assert_eq(cores_quota(root), 6);
}

Test(cores, that_the_supervisor_has_fixed_give_the_number_of_gateways)
{
    static const struct config config;

    setenv(CORES_ENV, "14", 1);
    cr_assert_eq(config_gateway_count(&config), 7);
    setenv(CORES_ENV, "100000", 1);
    cores_fix();
    cr_assert(cores_count() >= 1 && cores_count() <= sysconf(_SC_NPROCESSORS_ONLN));
}
