/* The smoothed RTT and the retransmission timeout (RFC 6298, "Round-trip time"). */
#include "tcp.h"

#define ALPHA (1.0 / 8)
#define BETA (1.0 / 4)
#define K 4
#define G 0.2 /* measured: the guest's RTO exceeds SRTT by at least this */

/* RFC 6298, sections 2.2, 2.3 and 2.5. */
static void update_rto(RttEstimate *rtt) {
    rtt->margin = MAX(rtt->margin, MAX(G, K * rtt->variation));
    rtt->rto = MIN(round_up_to_tick(rtt->smoothed + rtt->margin), MAX_RTO);
}

/* RFC 6298, section 2.2. */
void init_rtt(Connection *c, double sample) {
    sample = MAX(sample, MIN_RTT);
    c->rtt = (RttEstimate){.smoothed = sample, .variation = sample / 2, .min = sample};
    update_rto(&c->rtt);
}

/* RFC 6298, section 2.3. */
void add_rtt_sample(Connection *c, double sample) {
    RttEstimate *rtt = &c->rtt;
    sample = MAX(sample, MIN_RTT);
    rtt->variation = (1 - BETA) * rtt->variation + BETA * __builtin_fabs(rtt->smoothed - sample);
    rtt->smoothed = (1 - ALPHA) * rtt->smoothed + ALPHA * sample;
    rtt->min = MIN(rtt->min, sample);
    if (c->board.una > rtt->round_end) { /* measured: the margin falls once per round, and not with every ACK */
        rtt->margin = (1 - BETA) * rtt->margin + BETA * MAX(G, K * rtt->variation);
        rtt->round_end = c->board.next;
    }
    update_rto(rtt);
}

/* Returns the margin of the RTO after one sample, which is all that a receiver ever has. */
double get_initial_margin(double sample) { return MAX(G, K * sample / 2); }

/* The clock of timestamps counts milliseconds. */
static double to_timestamp(double time) { return __builtin_floor(time * 1e3); }

double get_timestamp_age(double stamp) { return MAX(to_timestamp(now) - to_timestamp(stamp), 1) * 1e-3; }
