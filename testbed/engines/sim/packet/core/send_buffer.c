/* The sending application, and the socket buffer into which it writes ("Sending"). */
#include "tcp.h"

#define BUFFER_PER_WINDOW 3.2 /* fitted to the measurement `send-buffer` at the default MTU */

/* Returns the size that autotuning gives the buffer for a congestion window. */
static int64_t get_tuned_size(int32_t cwnd) { return BUFFER_PER_WINDOW * cwnd * settings.mss; }

void init_send_buffer(Connection *c, int32_t max_size, bool autotuned) {
    c->buffer.max_size = max_size;
    c->buffer.size = autotuned ? MIN(get_tuned_size(INITIAL_WINDOW), max_size) : max_size;
}

static int64_t get_occupancy(const Connection *c) {
    const SendBuffer *buffer = &c->buffer;
    int64_t unsent = buffer->accepted - c->board.next_offset;
    int64_t blocks = unsent ? (unsent - 1) / buffer->block_size + 1 : 0;
    return buffer->accepted - c->board.una_offset + (c->board.num_packets + blocks) * PACKET_OVERHEAD;
}

/* Copies blocks into the buffer until it is full. The last one may exceed it. */
static void accept_blocks(Connection *c) {
    SendBuffer *buffer = &c->buffer;
    int64_t room = buffer->size - get_occupancy(c);
    if (room <= 0) return;
    buffer->block_size = settings.mss * MAX(1, MIN(settings.gso_segments, c->sender.max_window / 2 / settings.mss));
    int64_t blocks = (room - 1) / (buffer->block_size + PACKET_OVERHEAD) + 1;
    buffer->accepted = MIN(buffer->written, buffer->accepted + blocks * buffer->block_size);
    if (buffer->watches_buffer) watch_buffer(c);
}

void refill_send_buffer(Connection *c) {
    SendBuffer *buffer = &c->buffer;
    if (buffer->size < buffer->max_size)
        buffer->size = MAX(buffer->size, MIN(get_tuned_size(c->window.cwnd), buffer->max_size));
    if (buffer->accepted < buffer->written && 3 * get_occupancy(c) <= 2 * (int64_t)buffer->size) accept_blocks(c);
}

void write_data(Connection *c, int64_t size, bool is_message) {
    SendBuffer *buffer = &c->buffer;
    if (c->established && c->board.una_offset == buffer->written) restart_after_idle(c);
    bool is_blocked = buffer->accepted < buffer->written;
    c->sender.keeps_up = c->board.next_offset == buffer->written;
    Item *message = new_item(c, DELIVERED);
    message->edge = buffer->written += size;
    message->count = is_message;
    append(&c->reader.messages, message);
    if (!is_blocked) accept_blocks(c);
    transmit(c);
    c->sender.keeps_up = false;
}

void end_record(Connection *c, int64_t offset) {
    Item *end = new_item(c, DATA);
    end->edge = offset;
    append(&c->buffer.record_ends, end);
}

void watch_buffer(Connection *c) {
    c->buffer.watches_buffer = c->buffer.accepted < c->buffer.written;
    if (!c->buffer.watches_buffer) notify(c, WRITABLE);
}

void watch_unsent(Connection *c, int64_t limit) {
    c->buffer.watches_unsent = c->buffer.written - c->board.next_offset > limit;
    if (!c->buffer.watches_unsent) notify(c, WRITABLE);
}

void on_all_sent(Connection *c) {
    if (c->buffer.watches_unsent) watch_unsent(c, 0);
}
