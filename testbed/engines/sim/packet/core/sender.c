/* When the sender transmits, and how large its packets are ("Sending"). */
#include "tcp.h"

/* Defaults and figures from the kernel's manual, Documentation/networking/ip-sysctl.rst. */
#define PACING_SS_RATIO 2.0
#define PACING_CA_RATIO 1.2
#define MIN_TSO_SEGS 2
#define TSO_PER_SECOND 1024
#define TSO_RTT_UNIT 512e-6

#define GSO_MAX_SIZE 65536 /* as `ip -details link` reports it */

/* ip-sysctl, `tcp_pacing_ss_ratio` and `tcp_pacing_ca_ratio`. Slow start is as defined in RFC 5681. */
void update_pacing_rate(Connection *c) {
    double current_rate = (double)c->window.cwnd * settings.mss / c->rtt.smoothed;
    bool is_slow_start = c->window.cwnd < c->window.ssthresh;
    c->sender.pacing_rate = current_rate * (is_slow_start ? PACING_SS_RATIO : PACING_CA_RATIO);
}

/* Returns the segments in a packet that nothing else limits (ip-sysctl, `tcp_tso_rtt_log` and `tcp_min_tso_segs`). */
static int32_t get_preferred_segments(const Connection *c) {
    double tso_packet_size = c->sender.pacing_rate / TSO_PER_SECOND;
    int32_t distance = (c->rtt.min + RESOLUTION) * (1 / TSO_RTT_UNIT);
    if (distance < 32) tso_packet_size += GSO_MAX_SIZE >> distance;
    double segments = MAX(tso_packet_size / settings.mss, MIN_TSO_SEGS);
    return MIN(segments, settings.gso_segments);
}

static int32_t count_segments(int32_t payload) { return (payload + settings.mss - 1) / settings.mss; }

/* Returns the unsent bytes of the current block. */
static int32_t get_rest_of_block(const Connection *c) {
    int64_t start = c->board.next_offset;
    int64_t end = c->sender.block_end > start ? c->sender.block_end : start + c->buffer.block_size;
    if (c->buffer.record_ends.head) end = MIN(end, c->buffer.record_ends.head->edge);
    return MIN(end, c->buffer.accepted) - start;
}

/* Returns whether there is new data, and the receive window has room for its first segment. */
bool has_sendable_data(const Connection *c) {
    int32_t size = MIN(get_rest_of_block(c), settings.mss);
    return size && c->board.next_offset + size <= c->sender.window_edge;
}

/* Sends a packet, unless the host's queue refuses it. The segments are new if `first` is the next number. */
static bool send_packet(Connection *c, int64_t first, int32_t count, int32_t payload) {
    int32_t size = payload + count * HEADER_SIZE;
    if (!host_has_room(c, size)) {
        on_host_queue_full(c);
        return false;
    }
    if (first < c->board.next) {
        record_retransmission(c, first, count);
        if (first == c->board.una) restart_rto(c);
    } else {
        Sender *sender = &c->sender;
        if (sender->block_end <= c->board.next_offset) sender->block_end = c->board.next_offset + c->buffer.block_size;
        record_transmission(c, payload);
        if (sender->keeps_up || c->board.next_offset == c->buffer.accepted) sender->block_end = 0;
        if (c->buffer.record_ends.head && c->buffer.record_ends.head->edge == c->board.next_offset) {
            free_item(pop(&c->buffer.record_ends));
            sender->block_end = 0;
        }
        if (c->board.next_offset == c->buffer.written) on_all_sent(c);
    }
    c->sender.last_sent = now;
    c->recovery.prr_out += count;
    Item *packet = new_packet(c, DATA, size);
    packet->first = first;
    packet->count = count;
    hand_to_host(c, packet);
    return true;
}

/* Sends up to `limit` new segments regardless of the congestion window, and returns whether it did. */
bool send_new_packet(Connection *c, int32_t limit) {
    int64_t window_room = c->sender.window_edge - c->board.next_offset;
    int32_t payload = MIN(MIN(get_rest_of_block(c), window_room), MIN(limit, get_preferred_segments(c)) * settings.mss);
    return has_sendable_data(c) && send_packet(c, c->board.next, count_segments(payload), payload);
}

/* Retransmits one segment regardless of the congestion window, and returns whether it did. */
bool resend_segment(Connection *c, int64_t number) { return send_packet(c, number, 1, get_segment(c, number)->size); }

/* Retransmits up to `limit` lost segments from the first lost packet. */
static bool resend_packet(Connection *c, int32_t limit) {
    int64_t first = find_lost_segment(c);
    int32_t count = 0, payload = 0;
    const Segment *segment;
    do {
        segment = get_segment(c, first + count++);
        payload += segment->size;
    } while (count < limit && !segment->ends_packet && get_segment(c, first + count)->fate == LOST);
    return !is_backpressured(c) && send_packet(c, first, count, payload);
}

/* Sends the lost segments and then the new data that the windows and the host allow. */
void transmit(Connection *c) {
    if (!c->established || c->closed) return;
    int64_t old_next = c->board.next;
    int32_t preferred = get_preferred_segments(c);
    for (int32_t room; (room = c->window.cwnd - count_in_flight(c)) > 0;) {
        if (c->board.num_lost && c->recovery.frto != FRTO_SECOND_ACK) {
            if (resend_packet(c, MIN(room, preferred))) continue;
            break;
        }
        if (!has_sendable_data(c)) break;
        int32_t segments = MIN(MIN(preferred, room), MAX(c->window.cwnd / 2, 1));
        int64_t window_room = c->sender.window_edge - c->board.next_offset;
        int32_t payload = MIN(MIN(get_rest_of_block(c), window_room), segments * settings.mss);
        if (is_backpressured(c) || !send_packet(c, c->board.next, count_segments(payload), payload)) break;
    }
    note_window_usage(c);
    if (c->board.next > old_next) on_new_data_sent(c);
    arm_recovery_timer(c);
}

void on_ack(Connection *c, const Item *ack) {
    Feedback feedback = record_ack(c, ack);
    feedback.delivered += ack->dsack;
    c->sender.window_edge = MAX(c->sender.window_edge, ack->edge);
    c->sender.max_window = MAX(c->sender.max_window, c->sender.window_edge - c->board.una_offset);
    if (feedback.advanced && feedback.covers_retransmission)
        feedback.oldest = feedback.newest = now - get_timestamp_age(ack->echo);
    if (feedback.oldest < NEVER) {
        add_rtt_sample(c, now - feedback.oldest);
        if (settings.cubic) run_hystart(c, now - feedback.newest);
    }
    update_recovery(c, ack, &feedback);
    bool is_reducing = c->recovery.phase == YIELDING || c->recovery.phase == FAST_RECOVERY;
    if (feedback.advanced && !is_reducing) grow_window(c, feedback.delivered);
    update_pacing_rate(c);
    refill_send_buffer(c);
    transmit(c);
}
