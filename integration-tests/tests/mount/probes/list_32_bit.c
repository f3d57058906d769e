/* Prints the names in the working directory, and fails at an offset beyond 31 bits. For i386, without a C library. */

enum { EXIT = 1, WRITE = 4, OPEN = 5, GETDENTS64 = 220 };

struct entry {
    unsigned long long inode;
    unsigned long long offset;
    unsigned short size;
    char kind;
    char name[];
};

static long call(long number, long first, long second, long third) {
    __asm__ volatile("int $0x80" : "+a"(number) : "b"(first), "c"(second), "d"(third) : "memory");
    return number;
}

void _start(void) {
    static char buffer[4096];
    long directory = call(OPEN, (long)".", 0, 0);
    long filled;
    while ((filled = call(GETDENTS64, directory, (long)buffer, sizeof buffer)) > 0) {
        for (long at = 0; at < filled;) {
            struct entry *entry = (struct entry *)(buffer + at);
            if (entry->offset >> 31) call(EXIT, 2, 0, 0);
            for (char *byte = entry->name; *byte; byte++) call(WRITE, 1, (long)byte, 1);
            call(WRITE, 1, (long)"\n", 1);
            at += entry->size;
        }
    }
    call(EXIT, filled != 0, 0, 0);
}
