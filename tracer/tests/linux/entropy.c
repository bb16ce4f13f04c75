// Values that differ between native runs, and must not between traced runs with one seed.
#include "case.h"
#include <dirent.h>
#include <sys/auxv.h>
#include <sys/random.h>
#include <sys/resource.h>
#include <sys/uio.h>
#include <x86intrin.h>

static void print(const char *path) {
    char text[4096];
    int file = open(path, O_RDONLY);
    if (file >= 0) OK(write(1, text, OK(pread(file, text, sizeof text, 0))));
}

__attribute__((target("rdrnd,rdseed"))) static void draw(void) {
    unsigned long long wide;
    unsigned narrow;
    unsigned short tiny;
    SHOW(__rdtsc());
    if (__builtin_cpu_supports("rdrnd")) SHOW(_rdrand64_step(&wide)), SHOW(wide), _rdrand16_step(&tiny), SHOW(tiny);
    if (__builtin_cpu_supports("rdseed")) SHOW(_rdseed32_step(&narrow)), SHOW(narrow);
}

CASE(instructions) { draw(); }

CASE(random_bytes) {
    long values[2];
    int device = OK(open("/dev/urandom", O_RDONLY));
    struct iovec parts[] = {{values, 3}, {(char *)values + 3, 13}};
    SHOW(*(long *)getauxval(AT_RANDOM));
    SHOW(getrandom(values, 8, 0)), SHOW(values[0]);
    SHOW(readv(device, parts, 2)), SHOW(values[0]), SHOW(values[1]);
    SHOW(pread(device, values, 8, 0)), SHOW(values[0]);
    print("/proc/sys/kernel/random/uuid");
}

CASE(statistics) {
    struct rusage usage;
    OK(wait4(LATER(), NULL, 0, &usage)), SHOW(usage.ru_stime.tv_usec + usage.ru_utime.tv_usec);
    print("/proc/self/io"), print("/proc/self/schedstat"), print("/proc/vmstat"), print("/proc/self/stat");
}

CASE(inodes_and_times) {
    struct stat status;
    int ends[2];
    OK(pipe(ends)), OK(fstat(ends[0], &status)), SHOW(status.st_ino), SHOW(status.st_mtim.tv_nsec);
    OK(write(create("a"), "x", 1)), OK(stat("a", &status)), SHOW(status.st_ino), SHOW(status.st_ctim.tv_nsec);
    create("b");
    long sum = 0;
    DIR *dir = opendir(".");
    for (struct dirent *entry; (entry = readdir(dir));) sum += entry->d_ino;
    SHOW(sum);
}

// The watchdog interrupts it several times, at points that real time decides.
CASE(clock_reads_during_computation) {
    long sum = 0;
    for (int look = 0; look < 2500; look++) {
        for (volatile int work = 0; work < 300000; work++) {}
        sum += now(CLOCK_MONOTONIC) % 100000;
    }
    SHOW(sum);
}
