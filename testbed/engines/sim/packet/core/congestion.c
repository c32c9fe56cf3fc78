/* The congestion window: slow start with HyStart, CUBIC (RFC 9438), Reno (RFC 5681) and validation (RFC 2861). */
#include "core.h"

#define CUBIC_C 0.4
#define CUBIC_BETA (717 / 1024.0)
#define RENO_FRIENDLY_ACKS 1.875 /* windows acknowledged per segment of W_est: (1 + beta) / (3 (1 - beta)) */
#define UPDATE_INTERVAL 3        /* jiffies for which the growth rate of an unchanged window is reused */
#define HYSTART_LOW_WINDOW 16
#define HYSTART_SAMPLES 8
#define HYSTART_ACK_SPACING 0.002
#define HYSTART_MIN_DELAY 0.004
#define HYSTART_MAX_DELAY 0.016
#define MAX_GSO_SIZE 65536

static double cube_root(double value) {
    double root = MAX(value, 1.0), previous;
    do {
        previous = root;
        root = (2 * root + value / (root * root)) / 3;
    } while (previous - root > 1e-6);
    return root;
}

static void start_hystart_round(Connection *c) {
    Congestion *w = &c->congestion;
    w->train_start = w->train_last = now;
    w->train_end = c->sender.next;
    w->round_delay = NEVER;
    w->num_samples = 0;
}

void reset_cubic(Connection *c) {
    Congestion *w = &c->congestion;
    w->w_max = w->updated_cwnd = 0;
    w->epoch = 0;
    w->min_delay = NEVER;
    w->hystart_done = false;
    start_hystart_round(c);
}

void init_congestion(Connection *c) {
    c->congestion.cwnd = INITIAL_WINDOW;
    c->congestion.ssthresh = INT32_MAX;
    c->congestion.validated = get_jiffies();
    reset_cubic(c);
}

/* Ends slow start if a train of ACKs lasts half an RTT, or if the RTT rises (Ha and Rhee, 2011). */
void sample_delay(Connection *c, double delay) {
    Congestion *w = &c->congestion;
    if (!settings.cubic || (w->epoch && (get_jiffies() - w->epoch) * TICK < 1)) return;
    w->min_delay = MIN(w->min_delay, delay);
    if (w->hystart_done || w->cwnd >= w->ssthresh) return;
    if (c->sender.una > w->train_end) start_hystart_round(c);
    if (w->cwnd < HYSTART_LOW_WINDOW) return;
    if (now - w->train_last <= HYSTART_ACK_SPACING) {
        double gso_delay = MIN(0.001, 4 * MAX_GSO_SIZE / c->sender.pacing_rate);
        w->train_last = now;
        w->hystart_done = now - w->train_start > (w->min_delay + gso_delay) / 2;
    }
    w->round_delay = MIN(w->round_delay, delay);
    double tolerance = MIN(MAX(w->min_delay / 8, HYSTART_MIN_DELAY), HYSTART_MAX_DELAY);
    w->hystart_done |= ++w->num_samples > HYSTART_SAMPLES && w->round_delay > w->min_delay + tolerance;
    if (w->hystart_done) w->ssthresh = w->cwnd;
}

/* Returns the number of acknowledged segments per increase of the window by one segment. */
static int32_t get_cubic_pace(Congestion *w, int32_t num_acked) {
    int64_t jiffies = get_jiffies();
    w->w_est_credit += num_acked;
    if (w->cwnd == w->updated_cwnd && jiffies - w->updated <= UPDATE_INTERVAL) return w->acks_per_increase;
    if (!w->epoch || jiffies != w->updated) {
        if (!w->epoch) {
            w->epoch = jiffies;
            w->w_est = w->cwnd;
            w->w_est_credit = num_acked;
            w->origin = MAX(w->w_max, w->cwnd);
            w->k = w->origin > w->cwnd ? cube_root((w->origin - w->cwnd) / CUBIC_C) : 0;
        }
        w->updated = jiffies;
        w->updated_cwnd = w->cwnd;
        double t = (jiffies - w->epoch + (w->min_delay < NEVER ? to_jiffies(w->min_delay) : 0)) * TICK - w->k;
        double deficit = w->origin + __builtin_trunc(CUBIC_C * t * t * t) - w->cwnd;
        w->acks_per_increase = deficit > 0 ? w->cwnd / deficit : 100 * w->cwnd;
        if (!w->w_max) w->acks_per_increase = MIN(w->acks_per_increase, 20); /* 5% per RTT before the first loss */
    }
    for (int32_t cost = w->cwnd * RENO_FRIENDLY_ACKS; w->w_est_credit > cost; w->w_est_credit -= cost) w->w_est++;
    if (w->w_est > w->cwnd) w->acks_per_increase = MIN(w->acks_per_increase, w->cwnd / (w->w_est - w->cwnd));
    return w->acks_per_increase = MAX(w->acks_per_increase, 2);
}

static bool is_window_used(Congestion *w) { return w->limited || (w->cwnd < w->ssthresh && w->cwnd < 2 * w->peak_flight); }

void grow_window(Connection *c, int32_t num_acked) {
    Congestion *w = &c->congestion;
    if (!is_window_used(w)) return;
    if (w->cwnd < w->ssthresh) {
        int32_t increase = MIN(num_acked, w->ssthresh - w->cwnd);
        w->cwnd += increase;
        if (!(num_acked -= increase)) return;
    }
    int32_t pace = settings.cubic ? get_cubic_pace(w, num_acked) : w->cwnd;
    w->credit = MIN(w->credit, pace) + num_acked; /* credit earned at a slower pace is worth one segment at most */
    if (w->credit >= pace) {
        w->cwnd += w->credit / pace;
        w->credit %= pace;
    }
}

/* Applies the multiplicative decrease after a loss. */
void reduce_ssthresh(Connection *c) {
    Congestion *w = &c->congestion;
    w->epoch = w->credit = 0;
    w->w_max = w->cwnd < w->w_max ? w->cwnd * (1 + CUBIC_BETA) / 2 : w->cwnd; /* fast convergence */
    w->ssthresh = MAX((int32_t)(w->cwnd * (settings.cubic ? CUBIC_BETA : 0.5)), 2);
}

/* Returns the threshold to keep when the window is reduced without congestion. */
int32_t get_remembered_ssthresh(Connection *c) {
    Congestion *w = &c->congestion;
    return c->sender.state == RECOVERY ? w->ssthresh : MAX(w->ssthresh, w->cwnd / 2 + w->cwnd / 4);
}

static int64_t count_idle_jiffies(Connection *c) {
    return get_jiffies() - get_jiffies_at(c->sender.last_sent);
}

/* Halves the window for each RTO without a transmission. */
void restart_after_idle(Connection *c) {
    Congestion *w = &c->congestion;
    int64_t idle = count_idle_jiffies(c), rto = to_jiffies(c->sender.rto);
    if (!settings.restart_after_idle || count_outstanding(&c->sender) || idle <= rto) return;
    w->ssthresh = get_remembered_ssthresh(c);
    w->cwnd = MAX(w->cwnd >> MIN((idle - 1) / rto, (int64_t)31), MIN(w->cwnd, INITIAL_WINDOW));
    w->validated = get_jiffies();
    w->used = 0;
}

/* Stops the cubic function from advancing while nothing is in flight. */
void skip_idle_time(Connection *c) {
    Congestion *w = &c->congestion;
    if (w->epoch) w->epoch = MIN(w->epoch + count_idle_jiffies(c), get_jiffies());
}

/* Tracks how much of the window is in use, and shrinks a window that has not been filled for an RTO. */
void validate_window(Connection *c, bool limited) {
    Congestion *w = &c->congestion;
    Sender *s = &c->sender;
    int32_t outstanding = count_outstanding(s);
    if (limited || s->una >= w->round_end || (!w->limited && outstanding > w->peak_flight)) {
        w->limited = limited;
        w->peak_flight = outstanding;
        w->round_end = s->next;
    }
    if (!is_window_used(w)) {
        w->used = MAX(w->used, outstanding);
        if (!settings.restart_after_idle || get_jiffies() - w->validated < to_jiffies(s->rto)) return;
        int32_t needed = MAX(w->used, INITIAL_WINDOW);
        bool is_blocked = s->written - s->acked > c->send_buffer;
        if (s->state == OPEN && !is_blocked && needed < w->cwnd) {
            w->ssthresh = get_remembered_ssthresh(c);
            w->cwnd = (w->cwnd + needed) / 2;
        }
    }
    w->used = 0;
    w->validated = get_jiffies();
}
