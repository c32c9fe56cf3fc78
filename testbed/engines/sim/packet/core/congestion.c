/* The congestion window outside recovery ("Congestion window"). */
#include "tcp.h"

#define MIN_THRESHOLD 2 /* RFC 5681, equation 4 */

/* Samples the use of the window when the sender stops, unless an earlier sample is larger and still holds. */
void note_window_usage(Connection *c) {
    Usage *usage = &c->usage;
    int32_t in_flight = count_in_flight(c);
    bool is_full = in_flight >= c->window.cwnd;
    bool was_larger = usage->is_cwnd_limited || usage->pipe_ack >= in_flight;
    if (!is_full && was_larger && c->board.una < usage->sample_end) return;
    usage->is_cwnd_limited = is_full;
    usage->pipe_ack = in_flight;
    usage->sample_end = c->board.next;
}

/* Responds to an ACK of new data (RFC 5681, section 3.1, with the byte counting of RFC 3465). */
void grow_window(Connection *c, int32_t acked) {
    Window *window = &c->window;
    double elapsed = now - c->usage.last_ack;
    c->usage.last_ack = now;
    /* A window that is not full (RFC 2861, section 3) only grows in slow start, if validated (RFC 7661, section 4.4). */
    bool is_validated = 2 * c->usage.pipe_ack > window->cwnd;
    if (!c->usage.is_cwnd_limited && !(is_validated && window->cwnd < window->ssthresh)) {
        pause_cubic(&window->cubic, elapsed);
    } else if (window->cwnd < window->ssthresh) {
        window->cwnd += MIN(acked, window->ssthresh - window->cwnd);
    } else {
        double cwnd = window->cwnd + window->fraction;
        cwnd = settings.cubic ? advance_cubic(c, cwnd, acked) : cwnd + acked / cwnd;
        window->cwnd = cwnd;
        window->fraction = cwnd - window->cwnd;
    }
}

/* Responds to congestion (RFC 5681, equation 4; RFC 9438, section 4.6). */
void lower_threshold(Connection *c) {
    Window *window = &c->window;
    window->ssthresh = MAX(settings.cubic ? back_off_cubic(&window->cubic, window->cwnd) : window->cwnd / 2, MIN_THRESHOLD);
    window->fraction = 0;
}

/* Precedes a write while nothing is outstanding (RFC 2861, section 3.2). */
void restart_after_idle(Connection *c) {
    Window *window = &c->window;
    pause_cubic(&window->cubic, now - c->usage.last_ack);
    c->usage.last_ack = now;
    double idle = now - c->sender.last_sent;
    if (!settings.restart_after_idle || idle < c->rtt.rto) return;
    int32_t restart_window = MIN(INITIAL_WINDOW, window->cwnd); /* RFC 5681, section 4.1 */
    int32_t halvings = MIN(idle / c->rtt.rto, 31.0);
    window->ssthresh = MAX(window->ssthresh, 3 * (int64_t)window->cwnd / 4);
    window->cwnd = MAX(window->cwnd >> halvings, restart_window);
}
