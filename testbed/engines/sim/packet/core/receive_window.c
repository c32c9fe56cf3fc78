/* The receiving application, its socket buffer and the window that results ("Receive window"). */
#include "tcp.h"

#define INITIAL_BUFFER 131072
#define PACKETS_PER_PIECE 16      /* that share one overhead, and are read as one */
#define MAX_LOW_WATER (1 << 20)   /* as in `testbed.node.wire.receiver` */
#define MAX_UNIT (1 << 14)        /* RFC 7323, section 2.3 */
#define AUTOTUNING_GAIN 12        /* measured: buffer per byte read in an RTT */
#define LIMIT_GAIN 2              /* measured: window per byte received */
#define MIN_PREDICTED_SIZE 16384

void init_receive_window(Connection *c, int32_t max_buffer) {
    ReceiveWindow *window = &c->receive_window;
    window->max_buffer = max_buffer;
    for (window->unit = 1; window->unit < MAX_UNIT && max_buffer / window->unit > UINT16_MAX;) window->unit *= 2;
    window->buffer = MIN(INITIAL_BUFFER, max_buffer);
    window->edge = MAX(window->buffer / 2 / settings.mss, 1) * settings.mss;
    window->limit = window->edge;
    window->counted_at = -NEVER;
    c->reader.expected = 1;
}

static int32_t get_free_space(const Connection *c) {
    const ReceiveWindow *window = &c->receive_window;
    int64_t stored = c->receiver.next_offset - window->freed_offset + c->receiver.beyond_gap;
    return MAX(window->buffer - stored - (int64_t)window->num_pieces * PACKET_OVERHEAD, 0) / 2;
}

static int32_t get_offer(const Connection *c) { return MIN(get_free_space(c), c->receive_window.limit); }

/* Returns whether an ACK would now offer at least twice as much as the last. */
bool has_window_doubled(const Connection *c) {
    const ReceiveWindow *window = &c->receive_window;
    return get_offer(c) >= 2 * (window->edge - c->receiver.next_offset);
}

/* Returns the right edge of the window for an ACK. */
int64_t advertise_window(Connection *c) {
    ReceiveWindow *window = &c->receive_window;
    int64_t size = MAX(get_offer(c) & -window->unit, settings.mss);
    size = MAX(size, window->edge - c->receiver.next_offset);
    return window->edge = c->receiver.next_offset + ((size + window->unit - 1) & -window->unit);
}

/* Charges the buffer for a packet that has been stored. */
void charge_receive_buffer(Connection *c, int32_t payload) {
    ReceiveWindow *window = &c->receive_window;
    if (!window->num_pieces || window->piece_packets == PACKETS_PER_PIECE) {
        window->num_pieces++;
        window->piece_packets = 0;
        window->piece_start = c->receiver.next_offset - payload;
    }
    window->piece_packets++;
    int32_t raised_limit = MIN(window->limit + LIMIT_GAIN * payload, get_free_space(c));
    window->limit = MAX(window->limit, raised_limit);
}

static void grow_buffer(ReceiveWindow *window, double size) {
    if (size > window->buffer) window->buffer = MIN(size, window->max_buffer);
}

/* Dynamic right-sizing (Fisk and Feng): once per RTT, sizes the buffer for the bytes read in it, up to `offset`. */
static void autotune(Connection *c, int64_t offset) {
    ReceiveWindow *window = &c->receive_window;
    if (now - window->counted_at < c->rtt.smoothed) return;
    grow_buffer(window, AUTOTUNING_GAIN * (double)(offset - window->counted_offset));
    window->counted_offset = offset;
    window->counted_at = now;
}

/* Returns the number of unread bytes at which the application wakes up. */
static int32_t get_low_water(const Connection *c) {
    const Reader *reader = &c->reader;
    int64_t size = reader->offset == reader->message_start ? reader->expected : MAX_LOW_WATER;
    if (reader->messages.head) size = MIN(size, reader->messages.head->edge - reader->offset);
    return MIN(size, c->receive_window.max_buffer / 2);
}

static void deliver_messages(Connection *c) {
    Reader *reader = &c->reader;
    while (reader->messages.head && reader->messages.head->edge <= reader->offset) {
        Item *message = pop(&reader->messages);
        int64_t size = message->edge - reader->message_start;
        reader->expected = size == reader->last_size && size > MIN_PREDICTED_SIZE ? MIN(size, MAX_LOW_WATER) : 1;
        reader->last_size = size;
        reader->message_start = message->edge;
        if (message->count) notify(c, DELIVERED);
        free_item(message);
    }
}

/* Lets the application read while enough data is in order. Returns whether it did. */
bool read_if_ready(Connection *c) {
    ReceiveWindow *window = &c->receive_window;
    Reader *reader = &c->reader;
    int64_t start = reader->offset, end = c->receiver.next_offset;
    while (end > reader->offset && end - reader->offset >= get_low_water(c)) {
        reader->offset = MIN(end, reader->offset + MAX_LOW_WATER);
        deliver_messages(c);
    }
    if (reader->offset == start) return false;
    autotune(c, start); /* measured: a read only counts at the next one */
    window->num_pieces = reader->offset < end;
    window->freed_offset = reader->offset < end ? MIN(window->piece_start, reader->offset) : end;
    grow_buffer(window, 2.0 * get_low_water(c));
    return true;
}
