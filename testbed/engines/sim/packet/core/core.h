/* Packet-level model of TCP over delayed, rate-limited FIFO ports. Times are in seconds and sizes in bytes.
 *
 * The code is freestanding and compiles to WebAssembly, so results are identical on all machines. Parameters follow
 * the guest kernel, Linux 6.1.
 */
#pragma once
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#define NEVER __builtin_inf()
#define MSS 1448
#define HEADER_SIZE 66    /* Ethernet, IP and TCP headers with timestamps */
#define INITIAL_WINDOW 10 /* segments (RFC 6928) */
#define TICK 0.01         /* one jiffy */
#define MIN_RTO 0.2
#define MAX_RTO 120.0
#define INITIAL_RTO 1.0   /* RFC 6298 */
#define MIN(a, b) ({ __auto_type x_ = (a); __auto_type y_ = (b); x_ < y_ ? x_ : y_; })
#define MAX(a, b) ({ __auto_type p_ = (a); __auto_type q_ = (b); p_ > q_ ? p_ : q_; })

typedef struct Connection Connection;
typedef struct Port Port;

/* An element of a `List`: a packet, a range of segments, a message boundary or a notification. */
typedef struct Item {
    struct Item *next;
    Connection *connection;
    Port **hop;     /* next port on the route, which ends with NULL */
    uint8_t kind;   /* PacketKind, or Notification */
    bool local;     /* counts towards the sender's TCP Small Queues limit */
    uint8_t duplicates; /* segments that an ACK reports as received twice (D-SACK, RFC 2883) */
    bool push;      /* the PSH flag */
    int32_t count;  /* segments */
    int32_t size;   /* bytes on the wire */
    int64_t first;  /* index of the first segment; in an ACK, of the next one expected */
    int64_t order;  /* number of out-of-order packets that the receiver has seen */
    int64_t offset; /* stream offset: the right edge of the advertised window, or the end of a message */
    double due;     /* end of the propagation delay */
    double sent, echo; /* TCP timestamps (RFC 7323) */
} Item;

typedef struct { Item *head, *tail; } List;
enum PacketKind { DATA, ACK, SYN, SYN_ACK, HANDSHAKE_ACK, WINDOW_PROBE };
enum Notification { DELIVERED, ESTABLISHED, WRITABLE };

/* A timer that is cheap to postpone: the event queue is only touched when the deadline moves forward in time. */
typedef struct Timer {
    double deadline, queued;
    void (*expire)(struct Timer *);
} Timer;
#define OWNER(timer, type, field) ((type *)((char *)(timer) - offsetof(type, field)))

typedef struct { double bytes, packets, drops; } Counters;

struct Port {
    double rate, delay, limit, loss;
    double backlog;
    double ready; /* time at which the token bucket is no longer in deficit */
    uint64_t random;
    bool on_host;
    List propagating, queue;
    Timer timer;
    Counters *counters;
};

enum SegmentFlag { PACKET_START = 1, RECEIVED = 2, SACKED = 4, LOST = 8, RETRANSMITTING = 16, RETRANSMITTED = 32 };
typedef struct { double sent; uint16_t size; uint8_t flags; } Segment;

enum State { OPEN, DISORDER, RECOVERY, LOSS };
enum TimerMode { SYN_TIMEOUT, RETRANSMISSION_TIMEOUT, PROBE_TIMEOUT, REORDERING_TIMEOUT, PERSIST_TIMEOUT };

typedef struct {
    int32_t cwnd, ssthresh, credit;
    int32_t peak_flight, used; /* most segments outstanding in this round, and since `validated` */
    bool limited;              /* the window was full in this round */
    int64_t round_end, validated;
    /* CUBIC (RFC 9438) */
    int32_t w_max, origin, w_est, w_est_credit, acks_per_increase, updated_cwnd;
    int64_t epoch, updated; /* jiffies; `epoch` is 0 outside congestion avoidance */
    double k, min_delay;
    /* HyStart */
    bool hystart_done;
    int32_t num_samples;
    int64_t train_end;
    double train_start, train_last, round_delay;
} Congestion;

typedef struct {
    int64_t written, sent, acked; /* stream offsets */
    int64_t window_end, buffer_end; /* ends of the peer's window and of the socket buffer being segmented */
    int64_t una, next;            /* indices of the first unacknowledged and first unsent segments */
    int32_t num_sacked, num_lost, num_retransmitting, local_bytes;
    double srtt, deviation, round_deviation, rttvar, min_rtt, rto, pacing_rate, last_sent, peer_timestamp;
    int64_t rtt_round_end;
    uint8_t state, timer_mode, num_timeouts;
    bool writing, established, closed, watch_unsent, watch_buffer, probe_retransmitted, frto, can_undo;
    int64_t recovery_end, probe_end, rack_cursor, retransmit_cursor, rack_segment;
    double rack_sent, rack_rtt, first_retransmission;
    int32_t prior_cwnd, prior_ssthresh, prr_delivered, prr_sent, unconfirmed;
    List retransmissions; /* in order of transmission */
    Timer timer;
} Sender;

typedef struct {
    int64_t next, num_out_of_order, dupack_segment;
    int64_t received, acked, read, window_end, last_length, predicted, measured_read, rtt_window_end;
    int32_t buffer, clamp, threshold, window, unit, low_water, held, first_unread, mss, quick_acks, num_dupacks, num_compressed;
    double rtt, rtt_echo, rtt_window_start, measured_at, measured_bytes, last_arrival, echo;
    uint8_t duplicates;
    bool ack_pending, pushed;
    List messages, sacks;
    Timer timer;
} Receiver;

struct Connection {
    int32_t id, max_receive_buffer, send_buffer;
    uint32_t capacity; /* of `segments`, a ring of the unacknowledged segments */
    Segment *segments;
    Port **forward, **reverse;
    Sender sender;
    Congestion congestion;
    Receiver receiver;
};

typedef struct { int32_t gso_segments; bool cubic, restart_after_idle; } Settings;
extern Settings settings;
extern double now;

static inline Segment *get_segment(Connection *c, int64_t index) { return &c->segments[index & (c->capacity - 1)]; }
static inline int32_t count_outstanding(Sender *s) { return s->next - s->una; }
static inline int32_t count_in_flight(Sender *s) {
    return count_outstanding(s) - s->num_sacked - s->num_lost + s->num_retransmitting;
}
static inline void append(List *list, Item *item) {
    item->next = NULL;
    *(list->head ? &list->tail->next : &list->head) = item;
    list->tail = item;
}
static inline Item *pop(List *list) {
    Item *item = list->head;
    list->head = item->next;
    return item;
}

/* memory.c */
void *allocate(size_t size);
void *allocate_block(size_t size);
void free_block(void *block, size_t size);
Item *new_item(Connection *c, int kind);
void free_item(Item *item);

/* timers.c */
void init_timer(Timer *timer, void (*expire)(Timer *));
void set_timer(Timer *timer, double deadline);
bool expire_next_timer(double limit);
int64_t get_jiffies_at(double time);
int64_t get_jiffies(void);
int64_t to_jiffies(double seconds);
double get_wheel_deadline(double timeout);

/* port.c */
void init_port(Port *port, Counters *counters, uint64_t seed);
void configure_port(Port *port, double rate, double delay, double limit, double loss);
void forward(Item *packet);
void process_arrivals(void);

/* sender.c */
void init_sender(Connection *c);
void send_syn(Connection *c);
void probe_window(Connection *c);
void establish(Connection *c, double rtt);
void on_syn_ack(Connection *c, Item *packet);
void write_data(Connection *c, int64_t size);
void transmit(Connection *c);
bool transmit_probe(Connection *c);
void retransmit(Connection *c, int64_t first, int32_t count);
int32_t get_gso_segments(Connection *c);
void update_rtt(Connection *c, double sample);
void update_pacing_rate(Connection *c);
void check_writable(Connection *c);

/* recovery.c */
void on_ack(Connection *c, Item *ack);
void on_sender_timeout(Timer *timer);
void arm_timer(Connection *c, int mode, double timeout);
void arm_rto(Connection *c);
bool arm_probe(Connection *c, bool restart);

/* congestion.c */
void init_congestion(Connection *c);
void reset_cubic(Connection *c);
void sample_delay(Connection *c, double delay);
void grow_window(Connection *c, int32_t num_acked);
void reduce_ssthresh(Connection *c);
int32_t get_remembered_ssthresh(Connection *c);
void restart_after_idle(Connection *c);
void skip_idle_time(Connection *c);
void validate_window(Connection *c, bool limited);

/* receiver.c */
void init_receiver(Connection *c);
void expect_message(Connection *c, int64_t start, int64_t length);
void send_ack(Connection *c);
void on_syn(Connection *c, Item *packet);
void on_data(Connection *c, Item *packet);

/* interface.c */
void notify(Connection *c, int kind);
