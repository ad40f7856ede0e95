/* A broadcast node. It sends each value from a client to all peers, and repeats it until the peer acknowledges it.
 *
 * Bug "no-retries": each value is sent only once.
 */
#define _GNU_SOURCE
#include <assert.h>
#include <pthread.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

enum { MAX_PEERS = 64, MAX_VALUES = 1 << 16, NAME_SIZE = 32 };

struct set {
    int count;
    long values[MAX_VALUES];
};

static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER; /* guards standard output and the variables below */
static char id[NAME_SIZE], peers[MAX_PEERS][NAME_SIZE];
static int peer_count;
static struct set seen, unacknowledged[MAX_PEERS], received;

static int position(const struct set *set, long value) {
    int index = 0;
    while (index < set->count && set->values[index] != value) index++;
    return index;
}

static void add(struct set *set, long value) {
    assert(set->count < MAX_VALUES);
    if (position(set, value) == set->count) set->values[set->count++] = value;
}

static void discard(struct set *set, long value) {
    int index = position(set, value);
    if (index < set->count) set->values[index] = set->values[--set->count];
}

/* Returns the start of a field's value, at any depth of the message, or NULL. */
static const char *field(const char *line, const char *name) {
    char key[NAME_SIZE];
    int length = snprintf(key, sizeof key, "\"%s\":", name);
    const char *found = strstr(line, key);
    return found ? found + length + strspn(found + length, " ") : NULL;
}

/* Copies the next string of a value or an array, and returns the text after it, or NULL at the end of the array. */
static const char *next_string(const char *text, char string[NAME_SIZE]) {
    int length = 0;
    text += strspn(text, "[, ");
    return sscanf(text, "\"%31[^\"]\"%n", string, &length) == 1 ? text + length : NULL;
}

static void parse_values(const char *text, struct set *set) {
    set->count = 0;
    for (char *end;; text = end) {
        text += strspn(text, "[, ");
        long value = strtol(text, &end, 10);
        if (end == text) return;
        add(set, value);
    }
}

/* Sends a message. `in_reply_to` and `messages` are left out if they are NULL. */
static void send_message(const char *dest, const char *type, const char *in_reply_to, const struct set *messages) {
    printf("{\"src\":\"%s\",\"dest\":\"%s\",\"body\":{\"type\":\"%s%s\"", id, dest, type, in_reply_to ? "_ok" : "");
    if (in_reply_to) printf(",\"in_reply_to\":%ld", atol(in_reply_to));
    if (messages) {
        printf(",\"messages\":[");
        for (int index = 0; index < messages->count; index++) printf("%s%ld", index ? "," : "", messages->values[index]);
        printf("]");
    }
    printf("}}\n");
    fflush(stdout);
}

static void initialize(const char *line) {
    next_string(field(line, "node_id"), id);
    for (const char *text = field(line, "node_ids"); (text = next_string(text, peers[peer_count]));) {
        if (strcmp(peers[peer_count], id) != 0) peer_count++;
        assert(peer_count < MAX_PEERS);
    }
}

static void handle(const char *line) {
    char src[NAME_SIZE], type[NAME_SIZE];
    next_string(field(line, "src"), src);
    next_string(field(line, "type"), type);
    if (strcmp(type, "init") == 0) {
        initialize(line);
    } else if (id[0] == '\0') {
        return; /* a peer's message has overtaken init */
    } else if (strcmp(type, "broadcast") == 0) {
        received.count = 0;
        add(&received, atol(field(line, "message")));
        add(&seen, received.values[0]);
        for (int peer = 0; peer < peer_count; peer++) {
            add(&unacknowledged[peer], received.values[0]);
            send_message(peers[peer], "gossip", NULL, &received);
        }
    } else if (strcmp(type, "gossip") == 0) {
        parse_values(field(line, "messages"), &received);
        for (int index = 0; index < received.count; index++) add(&seen, received.values[index]);
        send_message(src, "ack", NULL, &received);
    } else if (strcmp(type, "ack") == 0) {
        parse_values(field(line, "messages"), &received);
        for (int peer = 0; peer < peer_count; peer++) {
            if (strcmp(peers[peer], src) != 0) continue;
            for (int index = 0; index < received.count; index++) discard(&unacknowledged[peer], received.values[index]);
        }
    }
    const char *request_id = field(line, "msg_id");
    if (request_id) send_message(src, type, request_id, strcmp(type, "read") == 0 ? &seen : NULL);
}

static void *retry_forever(void *unused) {
    srand(time(NULL) ^ getpid());
    while (true) {
        usleep(300000 + rand() % 200000);
        pthread_mutex_lock(&mutex);
        for (int peer = 0; peer < peer_count; peer++) {
            if (unacknowledged[peer].count > 0) send_message(peers[peer], "gossip", NULL, &unacknowledged[peer]);
        }
        pthread_mutex_unlock(&mutex);
    }
    return unused;
}

int main(int argc, char **argv) {
    pthread_t thread;
    if (argc < 2 || strcmp(argv[1], "no-retries") != 0) pthread_create(&thread, NULL, retry_forever, NULL);
    char *line = NULL;
    size_t capacity = 0;
    while (getline(&line, &capacity, stdin) > 0) {
        pthread_mutex_lock(&mutex);
        handle(line);
        pthread_mutex_unlock(&mutex);
    }
    return 0;
}
