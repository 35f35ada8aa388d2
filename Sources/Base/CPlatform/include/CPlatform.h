#ifndef WARREN_CPLATFORM_H
#define WARREN_CPLATFORM_H

#include <pthread.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/uio.h>

/// CRC32C (Castagnoli) of `length` bytes at `bytes`, continuing from `crc`
/// (0 for a fresh checksum). Uses the CPU's instructions where it has them.
uint32_t warren_crc32c(uint32_t crc, const void *_Nullable bytes, size_t length);

/// The CRC-32 of zlib.
uint32_t warren_crc32(const void *_Nullable bytes, size_t length);

/// The same by the table alone, for CPUs without the instructions and as the reference of the tests.
uint32_t warren_crc32c_portable(uint32_t crc, const void *_Nullable bytes, size_t length);

// Files. Every function below returns 0, or the errno of the call that failed; interrupted calls are repeated.

/// Opens the directory at `path`.
int warren_open_directory(const char *_Nonnull path, int *_Nonnull fd);

/// Opens `name` in `directory` for reading and writing; with `create` it must not exist yet.
int warren_open_at(int directory, const char *_Nonnull name, int create, int *_Nonnull fd);

/// Creates or opens `name` and takes its lock (flock), which ends with the process; EWOULDBLOCK when somebody has it.
int warren_lock_at(int directory, const char *_Nonnull name, int *_Nonnull fd);

/// Maps `length` bytes of the file at `path`, which is created if necessary and stays locked while it is mapped.
/// EMEDIUMTYPE if it is not on tmpfs, EPERM if another user could have written it, EWOULDBLOCK if it is in use.
int warren_map_tmpfs_file(const char *_Nonnull path, size_t length, void *_Nullable *_Nonnull address);

/// Calls `each` with every name in `directory` that does not start with a dot, in no particular order.
int warren_list_directory(int directory, void (*_Nonnull each)(void *_Nullable, const char *_Nonnull),
                          void *_Nullable context);

/// The file's inode number, and its birth time in nanoseconds since 1970; 0 if the file system records no birth time.
int warren_file_origin(int fd, uint64_t *_Nonnull inode, uint64_t *_Nonnull birth);

/// Makes btrfs overwrite the directory's future files in place. Other file systems refuse or ignore it.
void warren_disable_copy_on_write(int directory);

/// The file's length in bytes.
int warren_file_length(int fd, uint64_t *_Nonnull length);

/// Reads `count` bytes at `offset`; `done` is less only at the end of the file.
int warren_pread(int fd, void *_Nonnull buffer, size_t count, uint64_t offset, size_t *_Nonnull done);

/// Writes all of the `count` parts, one after the other, at `offset`. The array is changed.
int warren_pwritev(int fd, struct iovec *_Nonnull parts, int count, uint64_t offset);

/// Bytes of the file system with `fd` that a process without privileges can still take.
int warren_free_bytes(int fd, uint64_t *_Nonnull bytes);

/// Allocates the first `length` bytes of an empty file, which read as zeros then; EOPNOTSUPP when the file system
/// cannot, ENOSPC when there is no room for them.
int warren_allocate(int fd, uint64_t length);

/// Exchanges two names in `directory` in one step; EOPNOTSUPP when the file system or the kernel cannot.
int warren_exchange_at(int directory, const char *_Nonnull name, const char *_Nonnull other);

/// Makes the contents of `fd` durable. After an error the pages may be marked clean: never call it again as if nothing was.
int warren_fdatasync(int fd);

/// Makes everything of `fd`, which may be a directory, durable.
int warren_fsync(int fd);

/// Asks the kernel to start reading that range into the page cache.
int warren_will_need(int fd, uint64_t offset, uint64_t length);

/// Asks the kernel to drop that range's clean pages from the page cache, those that it touches in part included.
int warren_wont_need(int fd, uint64_t offset, uint64_t length);

/// The system's words for an errno; never changes and lives forever.
const char *_Nonnull warren_error_text(int error);

/// CLOCK_BOOTTIME in nanoseconds: the clock of every `Instant` in a server.
uint64_t warren_monotonic_nanoseconds(void);

/// How late the calling thread's timed waits may end; Linux has 50 µs unless told otherwise.
void warren_set_timer_slack(uint64_t nanoseconds);

/// A condition variable for one lock. glibc's marks its mutex as contended, so each wake-up costs a further system call.
typedef struct {
    uint32_t signals, waiters;
} warren_condition;

/// Unlocks `mutex`, and waits until a signal or for at most `nanoseconds`. It may return early, and locks it again.
void warren_condition_wait(warren_condition *_Nonnull condition, pthread_mutex_t *_Nonnull mutex, uint64_t nanoseconds);

/// Wakes one waiting thread. The caller need not hold the lock.
void warren_condition_signal(warren_condition *_Nonnull condition);

/// Names the calling thread, for debuggers and `top`; at most 15 bytes are used.
void warren_set_thread_name(const char *_Nonnull name);

/// Gives back the memory that maps the program and its libraries. What is run or read again comes from their files, or
/// rather from the page cache, 64 KiB at a time.
void warren_release_program(void);

/// How much memory that was freed may stay at the end of each thread's heap: 16 MiB, or next to nothing. Without it the
/// next block costs a page fault for each page. Blocks of 4 MiB and more are given back as soon as they are freed.
void warren_keep_free_memory(int much);

/// Gives freed memory back to the system, but for what is at the ends of the threads' heaps.
void warren_trim_heap(void);

/// Gives back what is free at the end of the calling thread's heap, unless it may stay.
void warren_trim_thread(void);

/// Replaces the process with `program`, which gets these arguments (ended by NULL), the same environment and only the
/// standard descriptors. Returns the errno if that fails.
int warren_execute(const char *_Nonnull program, char *_Nullable const *_Nonnull arguments);

/// Gives the calling thread a descriptor table of its own, with copies of only these descriptors: the `wanted` ones,
/// the standard ones, all eventfds and all locked files. Returns 0, or an errno if the table is still shared.
int warren_unshare_descriptors(const int *_Nonnull wanted, size_t count);

/// Sends a copy of `fd` and a number over a Unix socket, without waiting. Returns 0 or the errno.
int warren_send_descriptor(int channel, int fd, int tag);

/// Receives what `warren_send_descriptor` sent, without waiting. Returns 0 or the errno. With EMFILE, it is lost.
int warren_receive_descriptor(int channel, int *_Nonnull fd, int *_Nonnull tag);

/// Names the process after `program` if it was started through /proc/self/exe, which Linux calls "exe".
void warren_restore_process_name(const char *_Nonnull program);

#endif
