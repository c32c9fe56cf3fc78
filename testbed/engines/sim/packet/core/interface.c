/* The interface to Python, which exchanges batches of commands and notifications through `exchange`.
 *
 * The layout and the command codes must match `testbed.engines.sim.packet.runtime`.
 */
#include "tcp.h"

#define EXPORT(name) __attribute__((export_name(name)))
#define CAPACITY 8192
#define SIMULTANEOUS 1e-12 /* seconds within which notifications are returned together */

enum Command {
    SETUP, CONFIGURE_PORT, CONNECT, WRITE_MESSAGE, WRITE_DATA, WATCH_UNSENT, WATCH_BUFFER, CLOSE, SET_GSO, SET_BUFFERS
};

static struct {
    double time;  /* in: the time of the commands; out: the time reached */
    double limit; /* in: the time to advance to, unless there is a notification first */
    double count; /* in: words of commands; out: notifications */
    double words[CAPACITY];
} exchange;

Settings settings;
static Port *ports;
static Counters *counters;
static Connection **connections;
static uint32_t num_connections, max_connections;
static List notifications;

void notify(Connection *c, int kind) { append(&notifications, new_item(c, kind)); }

/* Arguments: ports, seed, MSS, segments per GSO packet, CUBIC, restart after idle. */
static double *set_up(double *args) {
    uint32_t count = args[0];
    ports = allocate(count * sizeof(Port));
    counters = allocate(count * sizeof(Counters));
    for (uint32_t i = 0; i < count; i++) init_port(&ports[i], &counters[i], (uint64_t)args[1] << 32 | i);
    settings = (Settings){args[2], args[3], args[4], args[5]};
    return args + 6;
}

/* Arguments: the number of ports, then their indices. Adds the delay of the route to `rtt`. */
static double *read_route(double *args, Port ***route, double *rtt) {
    uint32_t count = *args++;
    *route = allocate((count + 1) * sizeof(Port *));
    for (uint32_t i = 0; i < count; i++) *rtt += ((*route)[i] = &ports[(uint32_t)*args++])->delay;
    return args;
}

/* Arguments: whether to skip the handshake, maximum receive buffer, maximum send buffer, whether the send buffer is
 * autotuned, maximum rate in wire bytes/s, forward route, reverse route. */
static double *connect(double *args) {
    if (num_connections == max_connections) {
        Connection **old = connections;
        max_connections = max_connections ? 2 * max_connections : 64;
        connections = allocate(max_connections * sizeof(Connection *));
        for (uint32_t i = 0; i < num_connections; i++) connections[i] = old[i];
    }
    Connection *c = connections[num_connections] = allocate(sizeof(Connection));
    double rtt = 0, *end = read_route(read_route(args + 5, &c->forward, &rtt), &c->reverse, &rtt);
    c->id = num_connections++;
    c->base_rtt = rtt;
    init_receiver(c, args[1]);
    init_send_buffer(c, args[2], args[3]);
    init_host_queue(c, args[4]);
    open_connection(c, args[0]);
    return end;
}

/* Executes one command and returns the address of the next. */
static double *execute(double *words) {
    enum Command command = (int)words[0];
    double *args = words + 1;
    if (command == SETUP) return set_up(args);
    if (command == CONNECT) return connect(args);
    if (command == CONFIGURE_PORT) { /* port, rate, delay, queue size, loss, whether a host owns it, and has a burst */
        configure_port(&ports[(uint32_t)args[0]], args[1], args[2], args[3], args[4], args[5], args[6]);
        return args + 7;
    }
    if (command == SET_GSO) { /* segments per GSO packet */
        settings.gso_segments = args[0];
        return args + 1;
    }
    Connection *c = connections[(uint32_t)args[0]];
    if (command == SET_BUFFERS) { /* connection, maximum receive buffer, maximum send buffer */
        c->receive_window.max_buffer = args[1];
        c->buffer.max_size = args[2];
        return args + 3;
    }
    if (command == WRITE_MESSAGE) { /* connection, size, bytes at the end that start a packet */
        if (args[2] && args[2] < args[1]) end_record(c, c->buffer.written + (int64_t)(args[1] - args[2]));
        write_data(c, args[1], true);
        return args + 3;
    }
    if (command == WRITE_DATA) {
        write_data(c, args[1], false);
        return args + 2;
    }
    if (command == WATCH_UNSENT) {
        watch_unsent(c, args[1]);
        return args + 2;
    }
    if (command == CLOSE) close_connection(c);
    else watch_buffer(c);
    return args + 1;
}

static void run_until(double limit) {
    while (expire_next_timer(limit)) process_arrivals();
}

EXPORT("get_exchange") void *get_exchange(void) { return &exchange; }

EXPORT("get_counters") void *get_counters(void) { return counters; }

/* Executes the commands, then advances until the first notification. A limit in the past only executes commands. */
EXPORT("advance") void advance(void) {
    double *end = exchange.words + (uint32_t)exchange.count;
    *(volatile double *)&exchange.count = -1; /* remains after a trap */
    run_until(exchange.time);
    now = MAX(now, exchange.time);
    for (double *word = exchange.words; word < end;) {
        word = execute(word);
        process_arrivals();
    }
    uint32_t count = 0;
    if (exchange.limit >= exchange.time) {
        while (!notifications.head && expire_next_timer(exchange.limit)) process_arrivals();
        if (notifications.head) run_until(MIN(now + SIMULTANEOUS, exchange.limit));
        for (; notifications.head && count < CAPACITY; free_item(pop(&notifications)))
            exchange.words[count++] = 4.0 * notifications.head->connection->id + notifications.head->kind;
    }
    exchange.time = now;
    exchange.count = count;
}
