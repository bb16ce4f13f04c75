/* The native library of the Antithesis SDKs. They prefer it to their output file, and instrumented
 * binaries need it in order to load.
 *
 * It names no C library, so that it loads under both glibc and musl. */
#include <fcntl.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/uio.h>

char *getenv(const char *name);
long syscall(long number, ...);

static long open_output(void) {
    const char *path = getenv("WHITEWATER_SDK_OUTPUT");
    /* The link serves the processes of a container that have cleared their environment. */
    return syscall(SYS_openat, AT_FDCWD, path ? path : "/dev/.whitewater-sdk",
                   O_WRONLY | O_APPEND | O_CLOEXEC);
}

/* For a process that can no longer open the file: it has leaked its descriptors, or changed its root. */
static long spare = -1;
static struct stat spare_file;

__attribute__((constructor)) static void open_spare(void) {
    spare = open_output();
    syscall(SYS_fstat, spare, &spare_file);
}

/* Programs close descriptors that they do not know, and the number may have been reused. */
static bool has_spare(void) {
    struct stat now;
    return syscall(SYS_fstat, spare, &now) == 0 && now.st_dev == spare_file.st_dev &&
           now.st_ino == spare_file.st_ino;
}

/* Appends a record with one write. */
void fuzz_json_data(const char *data, size_t size) {
    long file = open_output();
    if (file < 0 && !has_spare()) return;
    while (size > 0 && (data[size - 1] == '\n' || data[size - 1] == '\0')) size--;
    struct iovec line[] = {{(void *)data, size}, {"\n", 1}};
    syscall(SYS_writev, file < 0 ? spare : file, line, 2);
    if (file >= 0) syscall(SYS_close, file);
}

/* In lockstep, the tracer answers getrandom(2) from the run's seed. */
uint64_t fuzz_get_random(void) {
    uint64_t value = 0;
    syscall(SYS_getrandom, &value, sizeof value, 0);
    return value;
}

int fuzz_getchar(void) { return fuzz_get_random() & 0xff; }

void fuzz_exit(int code) { syscall(SYS_exit_group, code); }

/* Coverage comes from the tracer. False tells the SDK not to report this edge again. */
bool notify_coverage(void) { return false; }

size_t init_coverage_module(void) { return 0; }

#define IGNORED(name) void name(void) {}
IGNORED(fuzz_flush)
IGNORED(fuzz_set_source_name)
IGNORED(fuzz_info_message)
IGNORED(fuzz_error_message)
IGNORED(fuzz_info_data)
IGNORED(fuzz_error_data)
IGNORED(fuzz_png)
IGNORED(fuzz_bytes)
IGNORED(fuzz_kv32_pairs)
IGNORED(__sanitizer_cov_trace_pc_guard_init)
IGNORED(__sanitizer_cov_trace_pc_guard)
IGNORED(__sanitizer_cov_trace_pc_guard_internal)
