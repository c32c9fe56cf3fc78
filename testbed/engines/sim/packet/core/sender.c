/* The sending end of a connection: the handshake, segmentation, transmission and the RTT estimate. */
#include "core.h"

#define SYN_SIZE 74
#define MAX_GSO_SIZE 65216
#define MIN_RTT 1e-6
#define MAX_LOCAL_BYTES (1 << 20) /* tcp_limit_output_bytes */

void init_sender(Connection *c) {
    Sender *s = &c->sender;
    s->min_rtt = NEVER;
    s->rto = INITIAL_RTO;
    s->rack_sent = -NEVER;
    init_timer(&s->timer, on_sender_timeout);
}

static void send_control(Connection *c, int kind, int32_t size) {
    Item *packet = new_item(c, kind);
    packet->size = size;
    packet->sent = now;
    packet->hop = c->forward;
    forward(packet);
}

void send_syn(Connection *c) {
    send_control(c, SYN, SYN_SIZE);
    arm_timer(c, SYN_TIMEOUT, c->sender.rto);
}

/* Asks for the window, in case the ACK that reopened it was lost. */
void probe_window(Connection *c) {
    send_control(c, WINDOW_PROBE, HEADER_SIZE);
    arm_timer(c, PERSIST_TIMEOUT, c->sender.rto);
}

void establish(Connection *c, double rtt) {
    Sender *s = &c->sender;
    s->established = true;
    s->last_sent = now;
    set_timer(&s->timer, NEVER);
    init_congestion(c);
    if (s->num_timeouts > 1) c->congestion.cwnd = 1; /* RFC 5681, section 3.1 */
    s->num_timeouts = 0;
    update_rtt(c, rtt);
    update_pacing_rate(c);
}

void on_syn_ack(Connection *c, Item *packet) {
    if (c->sender.established || c->sender.closed) return;
    c->sender.peer_timestamp = packet->sent;
    establish(c, now - packet->echo);
    send_control(c, HANDSHAKE_ACK, HEADER_SIZE);
    notify(c, ESTABLISHED);
    transmit(c);
}

/* RFC 6298, with Linux's variance: it has a floor of MIN_RTO, decays once per round and discounts falling samples. */
void update_rtt(Connection *c, double sample) {
    Sender *s = &c->sender;
    sample = MAX(sample, MIN_RTT);
    s->min_rtt = MIN(s->min_rtt, sample);
    if (!s->srtt) {
        s->srtt = sample;
        s->deviation = 2 * sample;
        s->rttvar = s->round_deviation = MAX(s->deviation, MIN_RTO);
    } else {
        double error = sample - s->srtt, change = __builtin_fabs(error) - s->deviation / 4;
        s->srtt += error / 8;
        s->deviation += error < 0 && change > 0 ? change / 8 : change;
        s->round_deviation = MAX(s->round_deviation, s->deviation);
        s->rttvar = MAX(s->rttvar, s->round_deviation);
        if (s->una > s->rtt_round_end) {
            s->rttvar -= (s->rttvar - s->round_deviation) / 4;
            s->round_deviation = MIN_RTO;
            s->rtt_round_end = s->next;
        }
    }
    s->rto = MIN(to_jiffies(s->srtt + s->rttvar) * TICK, MAX_RTO);
}

/* Packets are not paced, but the pacing rate determines their size. */
void update_pacing_rate(Connection *c) {
    Congestion *w = &c->congestion;
    double gain = w->cwnd < w->ssthresh / 2 ? 2.0 : 1.2;
    c->sender.pacing_rate = gain * MSS * MAX(w->cwnd, count_outstanding(&c->sender)) / c->sender.srtt;
}

/* TSO autosizing: a millisecond of data, plus an allowance that halves with every 512 us of RTT. */
int32_t get_gso_segments(Connection *c) {
    double halvings = c->sender.min_rtt * (1 / 512e-6);
    double size = c->sender.pacing_rate / 1024 + (halvings < 16 ? MAX_GSO_SIZE >> (int)halvings : 0);
    return MIN(MAX((int32_t)MIN(size, (double)MAX_GSO_SIZE) / MSS, 2), settings.gso_segments);
}

static void reserve_segments(Connection *c, uint32_t count) {
    uint32_t old_capacity = c->capacity, needed = count_outstanding(&c->sender) + count;
    if (needed <= old_capacity) return;
    Segment *old = c->segments;
    for (c->capacity = MAX(old_capacity, 16u); c->capacity < needed;) c->capacity *= 2;
    c->segments = allocate_block(c->capacity * sizeof(Segment));
    for (int64_t i = c->sender.una; i < c->sender.next; i++) *get_segment(c, i) = old[i & (old_capacity - 1)];
    if (old_capacity) free_block(old, old_capacity * sizeof(Segment));
}

/* Whether packets wait on the sending host itself, where TCP Small Queues limits them. */
static bool has_local_queue(Connection *c) {
    Port *port = *c->forward;
    return port && port->on_host && !port->delay && port->rate < NEVER;
}

static void send_data(Connection *c, int64_t first, int32_t count, int32_t size, bool push) {
    Sender *s = &c->sender;
    Item *packet = new_item(c, DATA);
    packet->first = first;
    packet->count = count;
    packet->size = size + count * HEADER_SIZE;
    packet->push = push;
    packet->sent = s->last_sent = now;
    packet->echo = s->peer_timestamp;
    packet->hop = c->forward;
    if ((packet->local = has_local_queue(c))) s->local_bytes += packet->size;
    if (s->state == RECOVERY) s->prr_sent += count;
    forward(packet);
}

/* Whether to wait for an imminent ACK, so that a larger packet can be sent (TSO deferral). */
static bool should_defer(Connection *c, int64_t allowed, int64_t length, int32_t max_segments) {
    Sender *s = &c->sender;
    if (s->state >= RECOVERY || now - s->last_sent > 0.001 || !count_outstanding(s)) return false;
    if (allowed >= max_segments * MSS || (allowed >= length && s->buffer_end < s->written)) return false;
    if (allowed >= MIN(s->window_end - s->acked, (int64_t)c->congestion.cwnd * MSS) / 3) return false;
    return get_segment(c, s->una)->sent + s->srtt - now <= MIN(s->srtt / 2, 0.001);
}

enum Outcome { SENT, BLOCKED, CWND_LIMITED };

static enum Outcome send_next(Connection *c, bool is_probe) {
    Sender *s = &c->sender;
    if (s->sent == s->written) return BLOCKED;
    /* Written data is held in socket buffers of one maximal GSO packet each. No packet spans two of them, but
     * the first one is refilled during a write for as long as it can be sent from. */
    if (s->sent == s->buffer_end || s->writing) s->buffer_end = s->sent + settings.gso_segments * MSS;
    int32_t cwnd = c->congestion.cwnd, in_flight = count_in_flight(s), quota = MAX(cwnd - in_flight, (int32_t)is_probe);
    int64_t length = MIN(s->buffer_end, s->written) - s->sent;
    int64_t window = MIN(s->window_end, s->acked + c->send_buffer) - s->sent;
    if (quota <= 0) return CWND_LIMITED;
    if (window < MIN(length, (int64_t)MSS)) return BLOCKED;
    int32_t max_segments = get_gso_segments(c);
    int64_t allowed = (int64_t)quota * MSS;
    if (length > MSS && !is_probe && should_defer(c, MIN(allowed, window), length, max_segments))
        return allowed < window && allowed <= length ? CWND_LIMITED : BLOCKED;
    int32_t size = MIN(MIN(length, window), (int64_t)MSS * MIN(MIN(quota, MAX(cwnd / 2, 1)), max_segments));
    if (size < length) size -= size % MSS;
    if (s->local_bytes && s->local_bytes > MIN(MAX(2.0 * size, s->pacing_rate / 1024), (double)MAX_LOCAL_BYTES))
        return BLOCKED;
    int32_t count = (size + MSS - 1) / MSS;
    reserve_segments(c, count);
    for (int32_t i = 0; i < count; i++)
        *get_segment(c, s->next + i) = (Segment){now, MIN(size - i * MSS, MSS), i ? 0 : PACKET_START};
    if (!in_flight) skip_idle_time(c);
    s->sent += size;
    s->next += count;
    send_data(c, s->next - count, count, size, s->sent == s->written);
    if (count_outstanding(s) == count) arm_timer(c, RETRANSMISSION_TIMEOUT, s->rto);
    return SENT;
}

/* Sends one packet of new data regardless of the congestion window. Returns false if there is none to send. */
bool transmit_probe(Connection *c) {
    bool sent = send_next(c, true) == SENT;
    check_writable(c);
    return sent;
}

/* Sends as much new data as the windows allow. */
void transmit(Connection *c) {
    Sender *s = &c->sender;
    if (!s->established || s->closed) return;
    int64_t first = s->next;
    enum Outcome outcome;
    while ((outcome = send_next(c, false)) == SENT) continue;
    bool limited = outcome == CWND_LIMITED || count_in_flight(s) >= c->congestion.cwnd;
    if (limited || s->next > first) validate_window(c, limited);
    if (s->next > first) arm_probe(c, false);
    else if (!count_outstanding(s) && s->sent < s->written) arm_timer(c, PERSIST_TIMEOUT, s->rto);
    check_writable(c);
}

void retransmit(Connection *c, int64_t first, int32_t count) {
    Sender *s = &c->sender;
    int32_t size = 0;
    for (int64_t i = first; i < first + count; i++) {
        Segment *segment = get_segment(c, i);
        segment->sent = now;
        segment->flags |= RETRANSMITTED | (i == first ? PACKET_START : 0);
        size += segment->size;
    }
    Item *record = new_item(c, DATA);
    record->first = first;
    record->count = count;
    record->sent = now;
    append(&s->retransmissions, record);
    send_data(c, first, count, size, first + count == s->next);
}

void write_data(Connection *c, int64_t size) {
    Sender *s = &c->sender;
    if (s->sent == s->written) s->buffer_end = s->sent;
    if ((s->writing = s->established && s->sent == s->written)) restart_after_idle(c);
    s->written += size;
    transmit(c);
    s->writing = false;
}

void check_writable(Connection *c) {
    Sender *s = &c->sender;
    if ((s->watch_unsent && s->sent == s->written) || (s->watch_buffer && s->written - s->acked <= c->send_buffer)) {
        s->watch_unsent = s->watch_buffer = false;
        notify(c, WRITABLE);
    }
}
