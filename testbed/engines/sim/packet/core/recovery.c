/* ACK processing and loss recovery: SACK, RACK-TLP (RFC 8985), PRR (RFC 6937), timeouts (RFC 6298), F-RTO (RFC 5682)
 * and the reversal of spurious window reductions (RFC 3522, RFC 3708). The network never reorders packets.
 */
#include "core.h"

#define DUPACK_THRESHOLD 3
#define TIMER_MARGIN 0.002
#define RESOLUTION 1e-6

/* What one ACK reported for the first time. */
typedef struct {
    int32_t num_delivered;
    bool advanced, sacked, has_retransmission, has_original;
    double echo;
    double earliest, latest; /* transmission times of the segments that give RTT samples */
} Progress;

void arm_timer(Connection *c, int mode, double timeout) {
    c->sender.timer_mode = mode;
    set_timer(&c->sender.timer, get_wheel_deadline(timeout));
}

static double get_remaining_rto(Connection *c) { return get_segment(c, c->sender.una)->sent + c->sender.rto - now; }

void arm_rto(Connection *c) {
    Sender *s = &c->sender;
    if (!count_outstanding(s)) set_timer(&s->timer, NEVER);
    else if (s->timer_mode == RETRANSMISSION_TIMEOUT) arm_timer(c, RETRANSMISSION_TIMEOUT, s->rto);
    else arm_timer(c, RETRANSMISSION_TIMEOUT, MAX(get_remaining_rto(c), TICK));
}

/* Schedules a tail loss probe, unless a loss is already suspected. `restart` grants a whole RTO from now. */
bool arm_probe(Connection *c, bool restart) {
    Sender *s = &c->sender;
    if (s->state != OPEN || !count_outstanding(s)) return false;
    double timeout = 2 * s->srtt + (count_outstanding(s) == 1 ? MIN_RTO : TIMER_MARGIN);
    double rto = restart ? s->rto : get_remaining_rto(c);
    arm_timer(c, PROBE_TIMEOUT, rto > 0 ? MIN(timeout, rto) : timeout);
    return true;
}

static void mark_delivered(Connection *c, int64_t index, Progress *progress) {
    Sender *s = &c->sender;
    Segment *segment = get_segment(c, index);
    progress->num_delivered++;
    if (segment->flags & LOST) s->num_lost--;
    if (segment->flags & RETRANSMITTING) s->num_retransmitting--;
    segment->flags &= ~(LOST | RETRANSMITTING);
    if (segment->flags & RETRANSMITTED) {
        progress->has_retransmission = true;
        /* The ACK may be for an earlier transmission, which timestamps reveal after a spurious timeout. */
        if (now - segment->sent < s->min_rtt - RESOLUTION) return;
        if (s->state == LOSS && index == s->una && progress->echo < s->first_retransmission) return;
    } else {
        progress->has_original |= index < s->recovery_end;
        progress->earliest = MIN(progress->earliest, segment->sent);
        progress->latest = segment->sent;
    }
    s->rack_rtt = now - segment->sent;
    if (segment->sent > s->rack_sent || (segment->sent == s->rack_sent && index > s->rack_segment)) {
        s->rack_sent = segment->sent;
        s->rack_segment = index;
    }
}

static Progress update_scoreboard(Connection *c, Item *ack) {
    Sender *s = &c->sender;
    Progress progress = {.advanced = ack->first > s->una, .echo = ack->echo, .earliest = NEVER};
    for (; s->una < ack->first; s->una++) {
        Segment *segment = get_segment(c, s->una);
        s->acked += segment->size;
        if (segment->flags & SACKED) s->num_sacked--;
        else mark_delivered(c, s->una, &progress);
    }
    /* An ACK selectively acknowledges every packet that had arrived when it was sent. */
    for (List *sacks = &c->receiver.sacks; sacks->head && sacks->head->order <= ack->order; free_item(pop(sacks))) {
        for (int64_t i = MAX(sacks->head->first, s->una); i < sacks->head->first + sacks->head->count; i++) {
            if (get_segment(c, i)->flags & SACKED) continue;
            mark_delivered(c, i, &progress);
            get_segment(c, i)->flags |= SACKED;
            s->num_sacked++;
            progress.sacked = true;
        }
    }
    return progress;
}

static void mark_lost(Connection *c, int64_t index) {
    Sender *s = &c->sender;
    Segment *segment = get_segment(c, index);
    if (segment->flags & SACKED) return;
    if (!(segment->flags & LOST)) s->num_lost++;
    if (segment->flags & RETRANSMITTING) s->num_retransmitting--;
    segment->flags = (segment->flags | LOST) & ~RETRANSMITTING;
    s->retransmit_cursor = MIN(s->retransmit_cursor, index);
}

static bool is_overtaken(Sender *s, double sent, int64_t index) {
    return sent < s->rack_sent || (sent == s->rack_sent && index < s->rack_segment);
}

/* RACK: marks segments as lost if a later one was delivered. Returns the time until the next verdict, or 0. */
static double detect_losses(Connection *c) {
    Sender *s = &c->sender;
    bool is_certain = s->state >= RECOVERY || s->num_sacked >= DUPACK_THRESHOLD;
    double allowance = s->rack_rtt + (is_certain ? 0 : MIN(s->min_rtt / 4, s->srtt)) - now, wait = 0;
    s->rack_cursor = MAX(s->rack_cursor, s->una);
    for (int64_t i = s->rack_cursor; i < s->next; i++) {
        Segment *segment = get_segment(c, i);
        if (!(segment->flags & (SACKED | LOST | RETRANSMITTED))) {
            if (!is_overtaken(s, segment->sent, i)) break;
            if (segment->sent + allowance > RESOLUTION) wait = segment->sent + allowance;
            else mark_lost(c, i);
        }
        if (!wait) s->rack_cursor = i + 1;
    }
    for (Item *record; (record = s->retransmissions.head); free_item(pop(&s->retransmissions))) {
        if (record->first + record->count <= s->una) continue;
        if (!is_overtaken(s, record->sent, record->first)) break;
        if (record->sent + allowance > RESOLUTION) return MAX(wait, record->sent + allowance);
        for (int64_t i = MAX(record->first, s->una); i < record->first + record->count; i++)
            if (get_segment(c, i)->sent == record->sent) mark_lost(c, i);
    }
    return wait;
}

static bool needs_retransmission(Connection *c, int64_t index) {
    return (get_segment(c, index)->flags & (LOST | RETRANSMITTING)) == LOST;
}

static void retransmit_lost(Connection *c, int32_t max_segments) {
    Sender *s = &c->sender;
    while (s->num_lost > s->num_retransmitting && count_in_flight(s) < c->congestion.cwnd) {
        int64_t first = MAX(s->retransmit_cursor, s->una);
        while (!needs_retransmission(c, first)) first++;
        int64_t limit = MIN(first + MIN(c->congestion.cwnd - count_in_flight(s), max_segments), s->next), end = first;
        do get_segment(c, end++)->flags |= RETRANSMITTING;
        while (end < limit && needs_retransmission(c, end) && !(get_segment(c, end)->flags & PACKET_START));
        s->retransmit_cursor = end;
        s->num_retransmitting += end - first;
        s->unconfirmed += end - first;
        s->first_retransmission = MIN(s->first_retransmission, now);
        retransmit(c, first, end - first);
        if (first == s->una && s->timer_mode != REORDERING_TIMEOUT) arm_timer(c, RETRANSMISSION_TIMEOUT, s->rto);
    }
}

static void reduce_window(Connection *c) {
    Sender *s = &c->sender;
    s->prior_cwnd = c->congestion.cwnd;
    s->prior_ssthresh = get_remembered_ssthresh(c);
    s->can_undo = true;
    s->unconfirmed = s->num_retransmitting;
    if (!s->num_retransmitting) s->first_retransmission = NEVER;
    reduce_ssthresh(c);
}

static void undo_reduction(Connection *c) {
    Sender *s = &c->sender;
    c->congestion.cwnd = MAX(c->congestion.cwnd, s->prior_cwnd);
    c->congestion.ssthresh = MAX(c->congestion.ssthresh, s->prior_ssthresh);
    s->can_undo = false;
    if (s->state != LOSS) return;
    for (int64_t i = s->una; i < s->next; i++) get_segment(c, i)->flags &= ~(LOST | RETRANSMITTING);
    s->num_lost = s->num_retransmitting = 0;
    s->rack_cursor = s->una;
    s->state = OPEN;
}

static void enter_recovery(Connection *c) {
    Sender *s = &c->sender;
    reduce_window(c);
    s->state = RECOVERY;
    s->recovery_end = s->next;
    s->probe_end = s->prr_delivered = s->prr_sent = 0;
}

/* PRR. `is_safe` permits slow start towards the threshold, if the ACK advanced and revealed no further loss. */
static void apply_rate_reduction(Connection *c, int32_t num_delivered, bool is_safe) {
    Sender *s = &c->sender;
    if (!num_delivered) return;
    int32_t pipe = count_in_flight(s), ssthresh = c->congestion.ssthresh, quota;
    s->prr_delivered += num_delivered;
    if (pipe > ssthresh) quota = __builtin_ceil((double)s->prr_delivered * ssthresh / s->prior_cwnd) - s->prr_sent;
    else quota = MIN(ssthresh - pipe, MAX(s->prr_delivered - s->prr_sent, num_delivered) + is_safe);
    c->congestion.cwnd = pipe + MAX(quota, (int32_t)!s->prr_sent);
}

/* A probe that was not reported as a duplicate has repaired a loss, which calls for a window reduction. */
static void resolve_probe(Connection *c, Item *ack) {
    Sender *s = &c->sender;
    if (!s->probe_end || s->una < s->probe_end) return;
    if (s->probe_retransmitted && !ack->duplicates) {
        if (s->una == s->probe_end) return;
        reduce_ssthresh(c);
        c->congestion.cwnd = c->congestion.ssthresh;
    }
    s->probe_end = 0;
}

/* Handles an ACK after a timeout. Returns whether F-RTO sends new data instead of retransmissions. */
static bool follow_timeout(Connection *c, Item *ack, Progress *progress) {
    Sender *s = &c->sender;
    bool predates_timeout = progress->advanced && ack->echo < s->first_retransmission;
    if ((s->can_undo && predates_timeout) || (s->frto && progress->has_original)) {
        undo_reduction(c);
    } else if (s->una >= s->recovery_end) {
        s->state = OPEN;
    } else if (s->frto && s->next > s->recovery_end) {
        s->frto = progress->advanced && !progress->sacked;
    } else if (s->frto && progress->advanced) {
        return s->frto = s->sent < s->written && s->sent + MSS <= s->window_end;
    }
    return false;
}

static void release_segments(Connection *c) {
    if (c->capacity) free_block(c->segments, c->capacity * sizeof(Segment));
    c->capacity = 0;
}

void on_ack(Connection *c, Item *ack) {
    Sender *s = &c->sender;
    Congestion *w = &c->congestion;
    if (s->closed) return;
    s->window_end = MAX(s->window_end, ack->offset);
    s->peer_timestamp = ack->sent;
    Progress progress = update_scoreboard(c, ack);
    bool has_sample = progress.earliest < NEVER, sends_new_data = false;
    if (has_sample && (progress.sacked || !progress.has_retransmission)) {
        s->min_rtt = MIN(s->min_rtt, now - progress.latest);
        update_rtt(c, now - progress.earliest);
        sample_delay(c, now - progress.latest);
    } else if (progress.advanced) {
        update_rtt(c, now - ack->echo);
    }
    if (progress.advanced) s->num_timeouts = 0;
    resolve_probe(c, ack);
    if (ack->duplicates && s->can_undo && s->unconfirmed > 0 && (s->unconfirmed -= ack->duplicates) <= 0)
        undo_reduction(c);
    if (s->state == LOSS) {
        sends_new_data = follow_timeout(c, ack, &progress);
    } else if (s->state == RECOVERY && s->una >= s->recovery_end) {
        if (s->can_undo && ack->echo < s->first_retransmission) undo_reduction(c);
        if (s->can_undo) w->cwnd = w->ssthresh;
        w->validated = get_jiffies();
        s->state = OPEN;
    }
    int32_t was_missing = s->num_lost - s->num_retransmitting;
    double wait = s->num_sacked || s->retransmissions.head ? detect_losses(c) : 0;
    if (s->state < RECOVERY) {
        if (s->num_lost) enter_recovery(c);
        else s->state = s->num_sacked ? DISORDER : OPEN;
    }
    if (wait) arm_timer(c, REORDERING_TIMEOUT, MIN(wait + TIMER_MARGIN, s->rto));
    else if (progress.advanced && !arm_probe(c, true)) arm_rto(c);
    if (s->state == RECOVERY)
        apply_rate_reduction(c, progress.num_delivered,
                             progress.advanced && s->num_lost - s->num_retransmitting == was_missing);
    else if (progress.advanced) grow_window(c, progress.num_delivered);
    update_pacing_rate(c);
    if (sends_new_data) transmit(c);
    if (s->num_lost) retransmit_lost(c, get_gso_segments(c));
    transmit(c);
    if (!count_outstanding(s)) release_segments(c);
}

static void send_probe(Connection *c) {
    Sender *s = &c->sender;
    if (!s->probe_end) {
        s->probe_retransmitted = !transmit_probe(c);
        if (s->probe_retransmitted) retransmit(c, s->next - 1, 1);
        s->probe_end = s->next;
        s->timer_mode = RETRANSMISSION_TIMEOUT;
    }
    arm_rto(c);
}

static void on_reordering_timeout(Connection *c) {
    Sender *s = &c->sender;
    detect_losses(c);
    if (s->num_lost && s->state < RECOVERY) {
        enter_recovery(c);
        apply_rate_reduction(c, 1, false);
    }
    retransmit_lost(c, get_gso_segments(c));
    arm_rto(c);
}

static void on_retransmission_timeout(Connection *c) {
    Sender *s = &c->sender;
    for (int64_t i = s->una; i < s->next; i++)
        if (i == s->una || get_segment(c, i)->sent + s->rack_rtt <= now) mark_lost(c, i);
    if (s->state < RECOVERY || (s->state == LOSS && !s->num_timeouts)) reduce_window(c);
    s->frto = s->state < RECOVERY || s->num_timeouts;
    s->state = LOSS;
    s->recovery_end = s->next;
    s->probe_end = 0;
    s->num_timeouts = 1;
    s->rto = MIN(2 * s->rto, MAX_RTO);
    reset_cubic(c);
    c->congestion.cwnd = count_in_flight(s) + 1;
    c->congestion.credit = 0;
    c->congestion.validated = get_jiffies();
    retransmit_lost(c, 1);
}

void on_sender_timeout(Timer *timer) {
    Connection *c = OWNER(timer, Connection, sender.timer);
    Sender *s = &c->sender;
    if (s->timer_mode == SYN_TIMEOUT) {
        s->num_timeouts = MIN(s->num_timeouts + 1, 2);
        s->rto = MIN(2 * s->rto, MAX_RTO);
        send_syn(c);
    } else if (s->timer_mode == PERSIST_TIMEOUT) {
        probe_window(c);
    } else if (count_outstanding(s)) {
        if (s->timer_mode == PROBE_TIMEOUT) send_probe(c);
        else if (s->timer_mode == REORDERING_TIMEOUT) on_reordering_timeout(c);
        else on_retransmission_timeout(c);
    }
}
