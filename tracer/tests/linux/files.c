// Inode numbers, file times and synchronous writes.
#include "case.h"
#include <dirent.h>
#include <utime.h>

static struct stat about(const char *path) {
    struct stat status;
    return OK(lstat(path, &status)), status;
}

static long modified(const char *path) {
    struct timespec time = about(path).st_mtim;
    return time.tv_sec * 1000L * MS + time.tv_nsec;
}

CASE(inode_numbers_identify_files) {
    struct stat opened;
    struct statx extended;
    int file = create("a");
    create("b"), OK(link("a", "c")), OK(fstat(file, &opened));
    OK(statx(AT_FDCWD, "c", 0, STATX_INO, &extended));
    SHOW(about("a").st_ino == opened.st_ino), SHOW(extended.stx_ino == opened.st_ino);
    SHOW(about("b").st_ino == opened.st_ino), SHOW(about("b").st_dev == opened.st_dev);
    OK(rename("a", "d")), SHOW(about("d").st_ino == opened.st_ino);
    int agree = 0;
    DIR *dir = opendir(".");
    for (struct dirent *entry; (entry = readdir(dir));)
        agree += *entry->d_name != '.' && entry->d_ino == about(entry->d_name).st_ino;
    SHOW(agree);
}

CASE(changes_advance_file_times) {
    int file = create("a");
    long times[] = {modified("a"), modified(".")};
    SHOW(labs(times[0] - now(CLOCK_REALTIME)) < 60000L * MS);
    // Longer than a tick of the kernel's clock.
    usleep(30000), SHOW(modified("a") == times[0]);
    OK(write(file, "x", 1)), SHOW(modified("a") > times[0]), SHOW(modified(".") == times[1]);
    times[0] = modified("a"), usleep(30000);
    OK(open("a", O_WRONLY | O_TRUNC)), SHOW(modified("a") > times[0]);
    OK(mkdir("d", 0700)), SHOW(modified(".") > times[1]);
}

CASE(file_times_can_be_set) {
    int file = create("a");
    OK(symlink("a", "link"));
    OK(utime("link", &(struct utimbuf){3, 4})), SHOW(about("a").st_atime), SHOW(modified("a"));
    OK(futimens(file, (struct timespec[]){{0, UTIME_OMIT}, {5, 6}})), SHOW(about("a").st_atime), SHOW(modified("a"));
    OK(lutimes("link", (struct timeval[]){{7, 8}, {9, 10}})), SHOW(modified("link")), SHOW(modified("a"));
    OK(utimes("a", NULL)), SHOW(labs(modified("a") - now(CLOCK_REALTIME)) < 60000L * MS);
}

CASE(another_file_is_usable_right_after_a_synchronous_write) {
    int file = OK(open("a", O_WRONLY | O_CREAT | O_DSYNC, 0600)), other = create("b");
    char byte;
    OK(write(file, "x", 1)), SHOW(write(other, "y", 1));
    OK(write(file, "x", 1)), SHOW(pread(other, &byte, 1, 0));
}
