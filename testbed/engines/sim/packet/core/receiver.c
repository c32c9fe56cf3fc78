/* The receiving end of a connection: reassembly, acknowledgements, window autotuning and the reading application.
 *
 * The application reads as `testbed.node.receiver` does. Its low-water mark matters because it enlarges the buffer.
 */
#include "core.h"

#define INITIAL_BUFFER 131072
#define SYN_SIZE 74
#define SACK_OPTION_SIZE 12
#define DEFAULT_MSS 536
#define MAX_QUICK_ACKS 16
#define DELAYED_ACK_TIMEOUT 0.04
#define IMMEDIATE_DUPACKS 3
#define MAX_COMPRESSED_ACKS 44
#define COMPRESSION_SLACK 100e-6
#define MAX_LOW_WATER (1 << 20)
#define MAX_WINDOW_UNIT (1 << 14) /* window scaling (RFC 7323) */
#define MEMORY_OVERHEAD 1.015      /* buffer memory per byte received */
#define MIN_PREDICTED_LENGTH 16384

/* Half of the buffer is available for the window. */
static int32_t get_free_space(Receiver *r) {
    return (r->buffer - (r->received - r->read + r->held) * MEMORY_OVERHEAD) / 2;
}

static int32_t select_window(Receiver *r) {
    int32_t space = get_free_space(r);
    return space < r->buffer / 32 || space < MSS ? 0 : (MIN(space, r->threshold) + r->unit - 1) & -r->unit;
}

void send_ack(Connection *c) {
    Receiver *r = &c->receiver;
    Item *ack = new_item(c, ACK);
    /* The right edge never retreats. It creeps forward if the remaining window is not a whole number of units. */
    r->window = MAX((int64_t)select_window(r), (r->window_end - r->received + r->unit - 1) & -r->unit);
    r->window_end = r->received + r->window;
    ack->size = HEADER_SIZE + (r->held || r->duplicates ? SACK_OPTION_SIZE : 0);
    ack->first = r->next;
    ack->order = r->num_out_of_order;
    ack->offset = r->window_end;
    ack->duplicates = r->duplicates;
    ack->sent = now;
    ack->echo = r->echo;
    ack->hop = c->reverse;
    r->acked = r->received;
    r->ack_pending = r->pushed = false;
    r->duplicates = r->num_compressed = 0;
    r->quick_acks -= r->quick_acks > 0;
    set_timer(&r->timer, NEVER);
    forward(ack);
}

static void on_ack_timeout(Timer *timer) { send_ack(OWNER(timer, Connection, receiver.timer)); }

void init_receiver(Connection *c) {
    Receiver *r = &c->receiver;
    r->buffer = MIN(INITIAL_BUFFER, c->max_receive_buffer);
    r->window_end = r->window = MAX(r->buffer / 2 / MSS, 1) * MSS;
    r->threshold = r->clamp = MAX(r->buffer / 2 - MSS, 2 * MSS);
    r->measured_bytes = INITIAL_WINDOW * MSS;
    r->measured_at = now;
    for (r->unit = 1; c->max_receive_buffer / r->unit > UINT16_MAX && r->unit < MAX_WINDOW_UNIT;) r->unit *= 2;
    r->low_water = 1;
    r->mss = DEFAULT_MSS;
    r->last_arrival = r->rtt_echo = -NEVER;
    init_timer(&r->timer, on_ack_timeout);
}

void expect_message(Connection *c, int64_t start, int64_t length) {
    Item *message = new_item(c, DELIVERED);
    message->first = start;
    message->offset = start + length;
    append(&c->receiver.messages, message);
}

void on_syn(Connection *c, Item *packet) {
    Item *reply = new_item(c, SYN_ACK);
    reply->size = SYN_SIZE;
    reply->sent = now;
    reply->echo = packet->sent;
    reply->hop = c->reverse;
    forward(reply);
}

static void grow_buffer(Connection *c, double size) {
    Receiver *r = &c->receiver;
    size = MIN(size, (double)c->max_receive_buffer);
    if (size <= r->buffer) return;
    r->buffer = size;
    r->clamp = r->buffer / 2;
}

/* Dynamic right-sizing (Fisk and Feng, 2001): the window stays ahead of what is read in one RTT, and of its growth. */
static void autotune_buffer(Connection *c) {
    Receiver *r = &c->receiver;
    if (!r->rtt || now - r->measured_at < r->rtt) return;
    double bytes = r->read - r->measured_read;
    if (bytes > r->measured_bytes) {
        grow_buffer(c, 2.03 * (2 * bytes + 16 * MSS) * (2 * bytes / r->measured_bytes - 1));
        r->measured_bytes = bytes;
    }
    r->measured_read = r->read;
    r->measured_at = now;
}

static void read_messages(Connection *c) {
    Receiver *r = &c->receiver;
    r->read += r->first_unread; /* a measurement ends as soon as one packet has been copied */
    autotune_buffer(c);
    r->read = r->received;
    int64_t open_window = MAX(r->window_end - r->received, (int64_t)0);
    bool reopens = 2 * open_window <= r->clamp && select_window(r) >= MAX(2 * open_window, (int64_t)1);
    if (reopens || (r->ack_pending && (r->pushed || r->received - r->acked > r->mss))) send_ack(c);
    for (; r->messages.head && r->messages.head->offset <= r->read; free_item(pop(&r->messages))) {
        int64_t length = r->messages.head->offset - r->messages.head->first;
        r->predicted = length == r->last_length && length > MIN_PREDICTED_LENGTH ? length : 1;
        r->last_length = length;
        notify(c, DELIVERED);
    }
    Item *message = r->messages.head;
    int64_t wanted = message && r->read > message->first ? message->offset - r->read : r->predicted;
    r->low_water = MAX(MIN(wanted, (int64_t)MIN(MAX_LOW_WATER, c->max_receive_buffer / 2)), (int64_t)1);
    grow_buffer(c, 2.0 * r->low_water);
}

static void allow_quick_acks(Receiver *r) {
    r->quick_acks = MAX(r->quick_acks, MIN(MAX(r->window / (2 * r->mss), 2), MAX_QUICK_ACKS));
}

/* The advertised window opens by twice the data received, like the sender's window in slow start. */
static void open_window(Receiver *r, int32_t size) {
    int32_t room = MIN(r->clamp, get_free_space(r)) - r->threshold;
    if (room <= 0 || size < 128) return;
    r->threshold += MIN(room, 2 * MAX(size, MSS));
    r->quick_acks |= 1;
}

static double to_timestamp(double time) { return __builtin_floor(time * 1000 + 1e-3); }

/* Averages the age of echoed timestamps, which includes idle time, and caps it at the time to receive one window. */
static void measure_rtt(Receiver *r, Item *packet, int32_t size) {
    if (r->received >= r->rtt_window_end) {
        if (r->rtt_window_end) r->rtt = MIN(r->rtt ? r->rtt : NEVER, MAX(now - r->rtt_window_start, 1e-6));
        r->rtt_window_end = r->received + r->window;
        r->rtt_window_start = now;
    }
    double echo = to_timestamp(packet->echo), sample = MAX(to_timestamp(now) - echo, 1.0) / 1000;
    if (echo == r->rtt_echo) return;
    r->rtt_echo = echo;
    if (size >= r->mss) r->rtt = r->rtt ? r->rtt + (sample - r->rtt) / 8 : sample;
}

/* While data is missing, ACKs after the first few duplicates are coalesced (SACK compression). */
static void acknowledge_gap(Connection *c) {
    Receiver *r = &c->receiver;
    if (r->dupack_segment != r->next) r->num_dupacks = 0;
    r->dupack_segment = r->next;
    if (r->num_dupacks++ < IMMEDIATE_DUPACKS || r->num_compressed >= MAX_COMPRESSED_ACKS) send_ack(c);
    else if (!r->num_compressed++) set_timer(&r->timer, now + MIN(c->sender.min_rtt / 20, 0.001) + COMPRESSION_SLACK);
}

void on_data(Connection *c, Item *packet) {
    Receiver *r = &c->receiver;
    int32_t size = packet->size - packet->count * HEADER_SIZE, num_new = 0;
    bool in_order = packet->first <= r->next, had_gap = r->held;
    if (in_order && r->acked == r->received) r->echo = packet->sent;
    for (int64_t i = MAX(packet->first, r->next); i < packet->first + packet->count; i++) {
        Segment *segment = get_segment(c, i);
        if (segment->flags & RECEIVED) continue;
        segment->flags |= RECEIVED;
        r->held += segment->size;
        num_new++;
    }
    r->duplicates = packet->count - num_new;
    r->ack_pending = true;
    if (in_order && num_new) {
        if (r->read == r->received) r->first_unread = MIN(size, num_new * MSS);
        for (Segment *next; r->held && (next = get_segment(c, r->next))->flags & RECEIVED; r->next++) {
            r->received += next->size;
            r->held -= next->size;
        }
        r->pushed |= packet->push || size < r->mss;
        r->mss = MAX(r->mss, MIN(size, MSS));
        measure_rtt(r, packet, size);
        if (now - r->last_arrival > MIN_RTO + 3 * c->sender.min_rtt) allow_quick_acks(r);
        r->last_arrival = now;
    } else if (num_new) {
        Item *sack = new_item(c, ACK);
        sack->first = packet->first;
        sack->count = packet->count;
        sack->order = ++r->num_out_of_order;
        append(&r->sacks, sack);
    }
    if (num_new) open_window(r, size);
    else allow_quick_acks(r);
    int64_t unread = r->received - r->read;
    bool keeps_window = unread < r->low_water || select_window(r) >= r->window;
    if (r->quick_acks || (had_gap && !r->held) || (r->received - r->acked > r->mss && keeps_window)) send_ack(c);
    else if (r->held) acknowledge_gap(c);
    else if (r->timer.deadline == NEVER) set_timer(&r->timer, get_wheel_deadline(DELAYED_ACK_TIMEOUT));
    bool completes_message = r->messages.head && r->messages.head->offset <= r->received;
    if (unread && (unread >= r->low_water || completes_message || r->window_end - r->received <= MSS)) read_messages(c);
}
