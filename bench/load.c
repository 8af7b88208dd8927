/* A load generator for every system whose clients speak text over TCP: Redis, memcached, HTTP.
 *
 * One thread keeps so many connections busy. Each connection has one request under way, or a batch of
 * them, as with `redis-benchmark -P`. It costs two to four microseconds a request, so that it is the
 * server that is measured. Python clients cost ten times as much; they are measured apart.
 *
 *   load PROTOCOL WARM_MS CONNECTIONS SECONDS KEYS BATCH REPLIES FILL HELLO ADDRESS... < REQUEST
 *
 * PROTOCOL is resp, memcached or http. The first WARM_MS do not count. REQUEST is what one operation sends, with the twelve characters `@@@@@@@@@@@@` where the number of a
 * key belongs, twelve `%` for each further random key, and twelve `#` for a number that no other request has. REPLIES is how many replies an operation has (SET and WAIT have two). FILL is 1 to write
 * each key once, and to end then; a greater FILL ends after so many operations. HELLO is sent once on each connection, and has one reply.
 *
 * With the variable ROUTES, a connection uses only the keys that belong to its address, as a cluster-aware client does.
 * ROUTES has one digit for each key: the place of its ADDRESS, from 0.
 *
 * It prints one line of JSON: operations (and all of them, those before WARM_MS too), seconds, errors and the first of them, latencies in
 * microseconds, and its own CPU seconds.
 */
#include <arpa/inet.h>
#include <errno.h>
#include <fcntl.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <sys/epoll.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>

enum { KEY = 12, INPUT = 1 << 16, REQUEST_MAX = 1 << 17, FINE = 64, SCALES = 32 };
enum protocol { RESP, MEMCACHED, HTTP };

struct connection {
    int fd;
    char route;            /* its digit in ROUTES */
    char *output;
    size_t length, sent;   /* of the output */
    int stuck;             /* whether the rest waits until the server reads */
    int owed;              /* replies that have not come yet */
    int greeted;           /* whether the reply to HELLO has come */
    uint64_t began;        /* nanoseconds */
    char line[512];        /* the line of a reply that has not ended */
    size_t held;
    long skip;             /* bytes of a value that are still to come */
    long body;             /* HTTP: bytes of the body; -1 for chunks */
    int in_value;          /* memcached: a value has begun, and END follows */
    int in_body;           /* HTTP: the headers are over */
    int failed;            /* whether an error came for this operation */
};

static enum protocol protocol;
static char request[REQUEST_MAX], *places[8], *further[64], *serial, first_error[256];
static const char *routes;
static size_t request_length;
static int place_count, further_count, batch, replies, fill;
static long keys, next_key;
static uint64_t seen[SCALES * FINE], done, errors, slowest, total;
static uint64_t random_state = 88172645463325252ull;

static void die(const char *what) {
    fprintf(stderr, "load: %s: %s\n", what, errno ? strerror(errno) : "wrong");
    exit(1);
}

static uint64_t now(void) {
    struct timespec t;
    clock_gettime(CLOCK_MONOTONIC, &t);
    return (uint64_t)t.tv_sec * 1000000000ull + (uint64_t)t.tv_nsec;
}

static uint64_t draw(void) { /* xorshift: any order of keys will do */
    random_state ^= random_state << 13;
    random_state ^= random_state >> 7;
    return random_state ^= random_state << 17;
}

/* A latency belongs to a bucket that is at most 1/64 wide of what it holds. */
static void note(uint64_t us) {
    int scale = us < FINE ? 0 : 58 - __builtin_clzll(us);
    uint64_t place = scale ? scale * FINE + (us >> (scale - 1)) - FINE : us;
    seen[place < SCALES * FINE ? place : SCALES * FINE - 1]++;
    if (us > slowest) slowest = us;
}

static uint64_t percentile(double share) {
    uint64_t total = 0, passed = 0;
    for (int i = 0; i < SCALES * FINE; i++) total += seen[i];
    for (int i = 0; i < SCALES * FINE; i++)
        if (seen[i] && (passed += seen[i]) >= total * share) {
            int scale = i / FINE;
            return scale ? (uint64_t)(FINE + i % FINE) << (scale - 1) : (uint64_t)i;
        }
    return slowest;
}

static void flush(struct connection *c, int poller) {
    while (c->sent < c->length) {
        ssize_t n = send(c->fd, c->output + c->sent, c->length - c->sent, MSG_NOSIGNAL);
        if (n < 0 && (errno == EAGAIN || errno == EWOULDBLOCK)) break;
        if (n < 0) die("send");
        c->sent += (size_t)n;
    }
    int stuck = c->sent < c->length;
    if (stuck == c->stuck) return;
    c->stuck = stuck;
    struct epoll_event event = {EPOLLIN | (stuck ? EPOLLOUT : 0u), {.ptr = c}};
    epoll_ctl(poller, EPOLL_CTL_MOD, c->fd, &event);
}

/* Send the next batch. False if there is nothing left to write. */
static int begin(struct connection *c, int poller) {
    c->length = c->sent = 0;
    c->owed = 0;
    for (int i = 0; i < batch && !(fill && next_key >= (fill > 1 ? fill : keys)); i++) {
        long key = fill ? next_key++ % keys : (long)(draw() % (uint64_t)keys);
        while (routes && routes[key] != c->route) key = (long)(draw() % (uint64_t)keys);
        char digits[KEY + 1];
        snprintf(digits, sizeof digits, "%012ld", key);
        for (int j = 0; j < place_count; j++) memcpy(places[j], digits, KEY);
        for (int j = 0; j < further_count; j++) {
            snprintf(digits, sizeof digits, "%012ld", (long)(draw() % (uint64_t)keys));
            memcpy(further[j], digits, KEY);
        }
        if (serial) {
            snprintf(digits, sizeof digits, "%012llx", now() & 0xffffffffffffull);
            memcpy(serial, digits, KEY);
        }
        memcpy(c->output + c->length, request, request_length);
        c->length += request_length;
        c->owed += replies;
    }
    c->began = now();
    flush(c, poller);
    return c->owed > 0;
}

static void fail(struct connection *c, const char *why) {
    c->failed = 1;
    if (!*first_error) {
        snprintf(first_error, sizeof first_error, "%s", why);
        for (char *p = first_error; *p; p++)
            if (*p == '"' || *p == '\\' || *p < ' ') *p = '\'';
    }
}

/* A line has come. True if a reply has ended with it. */
static int line_ends_reply(struct connection *c) {
    char *line = c->line;
    switch (protocol) {
    case RESP:
        if (*line == '-') fail(c, line);
        if (*line != '$') return 1;
        if (atol(line + 1) < 0) return 1;
        c->skip = atol(line + 1) + 2;
        return 0; /* the reply ends with the value */
    case MEMCACHED:
        if (!strncmp(line, "VALUE ", 6)) {
            c->skip = atol(strrchr(line, ' ') + 1) + 2;
            c->in_value = 1;
            return 0;
        }
        if (strcmp(line, "END") && strcmp(line, "STORED")) fail(c, line);
        c->in_value = 0;
        return 1;
    default:
        if (c->in_body) { /* the length of a chunk, or the empty line after the last one */
            if (!*line) { c->in_body = 0; return 1; }
            long size = strtol(line, NULL, 16);
            c->skip = size ? size + 2 : 0;
            return 0;
        }
        if (!strncmp(line, "HTTP/", 5) && strncmp(line + 9, "200", 3)) fail(c, line);
        if (!strncasecmp(line, "Content-Length:", 15)) c->body = atol(line + 15);
        if (!strncasecmp(line, "Transfer-Encoding:", 18)) c->body = -1;
        if (*line) return 0;
        if (c->body < 0) c->in_body = 1;
        c->skip = c->body > 0 ? c->body : 0;
        int empty = c->body == 0;
        if (c->body > 0) c->in_body = 2; /* the reply ends with the body */
        c->body = 0;
        return empty;
    }
}

/* Read what has come. Returns how many replies have ended. */
static int hear(struct connection *c, const char *data, size_t size) {
    int ended = 0;
    for (size_t at = 0; at < size;) {
        if (c->skip) {
            size_t part = (size_t)c->skip < size - at ? (size_t)c->skip : size - at;
            c->skip -= (long)part;
            at += part;
            if (!c->skip && (protocol == RESP || (protocol == HTTP && c->in_body == 2))) {
                c->in_body = 0;
                ended++;
            }
            continue;
        }
        char byte = data[at++];
        if (byte != '\n') {
            if (c->held < sizeof c->line - 1 && byte != '\r') c->line[c->held++] = byte;
            continue;
        }
        c->line[c->held] = 0;
        c->held = 0;
        ended += line_ends_reply(c);
    }
    return ended;
}

static int dial(const char *address) {
    char host[64];
    const char *colon = strrchr(address, ':');
    if (!colon || (size_t)(colon - address) >= sizeof host) die(address);
    memcpy(host, address, (size_t)(colon - address));
    host[colon - address] = 0;
    struct sockaddr_in to = {.sin_family = AF_INET, .sin_port = htons((uint16_t)atoi(colon + 1))};
    int fd = socket(AF_INET, SOCK_STREAM, 0), one = 1;
    if (inet_pton(AF_INET, host, &to.sin_addr) != 1) die(address);
    if (connect(fd, (struct sockaddr *)&to, sizeof to)) die(address);
    setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &one, sizeof one);
    /* Close with a reset: thousands of ports in TIME_WAIT leave no free range for the next cluster. */
    struct linger reset = {1, 0};
    setsockopt(fd, SOL_SOCKET, SO_LINGER, &reset, sizeof reset);
    fcntl(fd, F_SETFL, O_NONBLOCK);
    return fd;
}

int main(int count, char **words) {
    if (count < 11) die("see the head of load.c for the arguments");
    protocol = !strcmp(words[1], "resp") ? RESP : !strcmp(words[1], "memcached") ? MEMCACHED : HTTP;
    double warm_s = atof(words[2]) / 1000;
    int connections = atoi(words[3]);
    double seconds = atof(words[4]);
    keys = atol(words[5]);
    batch = atoi(words[6]);
    replies = atoi(words[7]);
    fill = atoi(words[8]);
    const char *hello = words[9];
    request_length = fread(request, 1, sizeof request, stdin);
    serial = strstr(request, "############");
    for (size_t i = 0; i + KEY <= request_length; i++)
        if (!memcmp(request + i, "@@@@@@@@@@@@", KEY) && place_count < 8) places[place_count++] = request + i;
    for (char *at = request; further_count < 64 && (at = strstr(at, "%%%%%%%%%%%%")); at += KEY)
        further[further_count++] = at;
    if (connections < 1 || keys < 1 || batch < 1 || !request_length) die("arguments");
    routes = getenv("ROUTES");
    if (routes && strlen(routes) != (size_t)keys) die("ROUTES");

    int poller = epoll_create1(0), busy = 0, warm = !fill;
    struct connection *all = calloc((size_t)connections, sizeof *all);
    for (int i = 0; i < connections; i++) {
        struct connection *c = all + i;
        c->fd = dial(words[10 + i % (count - 10)]);
        c->route = (char)('0' + i % (count - 10));
        if (routes && !strchr(routes, c->route)) die("ROUTES");
        c->output = malloc(request_length * (size_t)batch + strlen(hello) + 3);
        struct epoll_event event = {EPOLLIN, {.ptr = c}};
        epoll_ctl(poller, EPOLL_CTL_ADD, c->fd, &event);
        if (*hello) {
            c->length = (size_t)sprintf(c->output, "%s\r\n", hello);
            flush(c, poller);
            busy++;
        } else {
            c->greeted = 1;
            busy += begin(c, poller);
        }
    }
    uint64_t start = now(), from = start + (uint64_t)(warm_s * 1e9);
    uint64_t until = fill ? UINT64_MAX : from + (uint64_t)(seconds * 1e9), at = start;
    static char input[INPUT];
    while (busy && at < until) {
        struct epoll_event ready[256];
        int n = epoll_wait(poller, ready, 256, 100);
        at = now();
        if (warm && at >= from) {
            warm = 0;
            done = errors = slowest = 0;
            memset(seen, 0, sizeof seen);
            from = at;
        }
        for (int i = 0; i < n; i++) {
            struct connection *c = ready[i].data.ptr;
            if (ready[i].events & EPOLLOUT) flush(c, poller);
            if (!(ready[i].events & (EPOLLIN | EPOLLHUP | EPOLLERR))) continue;
            ssize_t size = recv(c->fd, input, sizeof input, 0);
            if (size < 0 && errno == EAGAIN) continue;
            if (size <= 0) die("a server closed the connection");
            int ended = hear(c, input, (size_t)size);
            if (ended && !c->greeted) {
                c->greeted = 1;
            } else {
                c->owed -= ended;
                if (c->owed > 0) continue;
                uint64_t took = (now() - c->began) / 1000;
                for (int j = 0; j < batch; j++) note(took);
                done += (uint64_t)batch;
                total += (uint64_t)batch;
                errors += (uint64_t)c->failed;
                c->failed = 0;
            }
            if (!begin(c, poller)) busy--;
        }
    }
    struct rusage used;
    getrusage(RUSAGE_SELF, &used);
    double cpu = used.ru_utime.tv_sec + used.ru_stime.tv_sec + (used.ru_utime.tv_usec + used.ru_stime.tv_usec) / 1e6;
    printf("{\"ops\":%lu,\"all_ops\":%lu,\"seconds\":%.3f,\"errors\":%lu,\"first_error\":\"%s\",\"p50_us\":%lu,\"p99_us\":%lu,"
           "\"p999_us\":%lu,\"max_us\":%lu,\"cpu_s\":%.3f}\n",
           done, total, (at - from) / 1e9, errors, first_error, percentile(0.5), percentile(0.99), percentile(0.999),
           slowest, cpu);
    return 0;
}
