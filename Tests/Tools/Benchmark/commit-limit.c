// The fastest that this machine can commit one message at a time, with Warren's sockets, syncs and threads.
//
// usage: commit-limit DIRECTORY SECONDS
//
// A client, a leader and a follower are three processes. The leader forwards each message, and confirms it once both
// nodes have synced it. Each node waits in epoll, and writes its log on a second thread. A third node is left out,
// because no commit waits for it. Prints the commits per second.
#define _GNU_SOURCE
#include <arpa/inet.h>
#include <err.h>
#include <fcntl.h>
#include <netinet/tcp.h>
#include <pthread.h>
#include <semaphore.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/epoll.h>
#include <sys/eventfd.h>
#include <time.h>
#include <unistd.h>

enum { MESSAGE_SIZE = 1024, REPLY_SIZE = 32, PAGE = 4096, LOG_SIZE = 16 << 20 };

static char message[MESSAGE_SIZE], page[PAGE];
static sem_t submitted;
static int synced, log_file;

static long check(long result) {
    if (result < 0) err(1, "a system call has failed");
    return result;
}

static void connect_pair(int ends[2]) {
    struct sockaddr_in address = {AF_INET, 0, {htonl(INADDR_LOOPBACK)}};
    socklen_t size = sizeof address;
    int listener = check(socket(AF_INET, SOCK_STREAM, 0)), on = 1;
    check(bind(listener, &address, size));
    check(listen(listener, 1));
    check(getsockname(listener, &address, &size));
    check(connect(ends[0] = socket(AF_INET, SOCK_STREAM, 0), &address, size));
    ends[1] = check(accept(listener, NULL, NULL));
    for (int end = 0; end < 2; end++) check(setsockopt(ends[end], IPPROTO_TCP, TCP_NODELAY, &on, sizeof on));
}

static void *write_log(void *unused) {
    for (long offset = 0; sem_wait(&submitted) == 0; offset = (offset + PAGE) % LOG_SIZE) {
        check(pwrite(log_file, page, PAGE, offset));
        check(fdatasync(log_file));
        check(eventfd_write(synced, 1));
    }
    return unused;
}

// Like a segment of Warren's, the file is filled first, so that a sync need not wait for the file system's journal.
static void open_log(const char *directory) {
    log_file = check(open(directory, O_TMPFILE | O_WRONLY, 0600));
    for (long offset = 0; offset < LOG_SIZE; offset += PAGE) check(write(log_file, page, PAGE));
    check(fsync(log_file));
    posix_fadvise(log_file, 0, 0, POSIX_FADV_DONTNEED);
}

// Runs a node until its sender has gone. `follower` is -1 on the follower itself.
static void serve(const char *directory, int sender, int follower) {
    int poller = check(epoll_create1(0)), awaited = 0;
    pthread_t writer;
    open_log(directory);
    synced = check(eventfd(0, 0));
    sem_init(&submitted, 0, 0);
    pthread_create(&writer, NULL, write_log, NULL);
    int sources[] = {sender, synced, follower};
    for (int index = 0; index < (follower < 0 ? 2 : 3); index++) {
        check(epoll_ctl(poller, EPOLL_CTL_ADD, sources[index], &(struct epoll_event){EPOLLIN, {.fd = sources[index]}}));
    }
    for (;;) {
        struct epoll_event events[3];
        for (int count = check(epoll_wait(poller, events, 3, -1)); count-- > 0;) {
            if (read(events[count].data.fd, message, MESSAGE_SIZE) <= 0) exit(0);
            if (events[count].data.fd == sender) {
                if (follower >= 0) check(write(follower, message, MESSAGE_SIZE));
                awaited = follower < 0 ? 1 : 2;
                sem_post(&submitted);
            } else if (--awaited == 0) {
                check(write(sender, message, REPLY_SIZE));
            }
        }
    }
}

static double now(void) {
    struct timespec time;
    clock_gettime(CLOCK_MONOTONIC, &time);
    return time.tv_sec + time.tv_nsec / 1e9;
}

static void commit(int leader) {
    check(write(leader, message, MESSAGE_SIZE));
    if (read(leader, message, REPLY_SIZE) != REPLY_SIZE) errx(1, "the leader has gone");
}

int main(int count, char **arguments) {
    if (count != 3) errx(2, "usage: commit-limit DIRECTORY SECONDS");
    int client[2], peer[2];
    connect_pair(client);
    if (check(fork()) == 0) {
        close(client[0]);
        connect_pair(peer);
        if (check(fork()) > 0) {
            close(peer[1]);
            serve(arguments[1], client[1], peer[0]);
        }
        close(peer[0]);
        close(client[1]);
        serve(arguments[1], peer[1], -1);
    }
    close(client[1]);
    commit(client[0]);  // It waits until both logs are filled.
    double began = now();
    long commits = 0;
    for (; now() - began < atof(arguments[2]); commits++) commit(client[0]);
    printf("%.0f\n", commits / (now() - began));
}
