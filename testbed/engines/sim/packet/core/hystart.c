/* The exit from slow start before a loss, by RFC 9406 and by Ha and Rhee's ACK train ("Congestion window"). */
#include "tcp.h"

/* RFC 9406, section 4.3. */
#define MIN_RTT_THRESH 4e-3
#define MAX_RTT_THRESH 16e-3
#define MIN_RTT_DIVISOR 8

#define N_RTT_SAMPLE 9 /* measured; one more than in the RFC */

/* Ha and Rhee. */
#define LOW_WINDOW 16
#define MAX_ACK_SPACING 2e-3

/* Lets HyStart end one slow start. The next ACK starts a round. */
void init_hystart(Connection *c) { c->hystart = (HyStart){.current_round_min_rtt = NEVER}; }

/* RFC 9406, section 4.2. */
static void start_round(Connection *c) {
    c->hystart = (HyStart){
        .window_end = c->board.next,
        .current_round_min_rtt = NEVER,
        .train_start = now,
        .train_end = now,
    };
}

/* RFC 9406, section 4.2, but relative to the minimum RTT instead of the previous round's (measured). */
static bool has_delay_increased(const Connection *c) {
    if (c->hystart.rtt_sample_count < N_RTT_SAMPLE) return false;
    double rtt_thresh = MAX(MIN_RTT_THRESH, MIN(c->rtt.min / MIN_RTT_DIVISOR, MAX_RTT_THRESH));
    return c->hystart.current_round_min_rtt >= c->rtt.min + rtt_thresh;
}

/* Half the minimum RTT (Ha and Rhee), or twice that with a maximum rate (measured). */
static bool is_train_long(const Connection *c) {
    return c->hystart.train_end - c->hystart.train_start >= c->rtt.min * (c->host.max_rate < NEVER ? 1 : 0.5);
}

/* Takes the RTT sample of an ACK, and ends slow start if either sign is present. */
void run_hystart(Connection *c, double rtt) {
    HyStart *hystart = &c->hystart;
    if (hystart->has_ended || c->window.cwnd >= c->window.ssthresh) return;
    if (c->board.una > hystart->window_end) start_round(c);
    hystart->current_round_min_rtt = MIN(hystart->current_round_min_rtt, rtt);
    hystart->rtt_sample_count++;
    if (now - hystart->train_end <= MAX_ACK_SPACING) hystart->train_end = now;
    if (c->window.cwnd >= LOW_WINDOW && (has_delay_increased(c) || is_train_long(c))) {
        c->window.ssthresh = c->window.cwnd;
        hystart->has_ended = true;
    }
}
