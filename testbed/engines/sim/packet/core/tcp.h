/* The TCP endpoints. They implement `README.md`, whose sections the comments cite in quotes.
 *
 * Segments are numbered in the order of their first transmission, and packets and ACKs refer to these numbers. Only the
 * buffers and the receive window count bytes.
 */
#pragma once
#include "core.h"

#define INITIAL_WINDOW 10    /* RFC 6928 */
#define PACKET_OVERHEAD 768  /* memory that a packet occupies beyond its payload */
#define NO_THRESHOLD INT32_MAX
#define MAX_RTO 120.0

/* Where the sender believes a segment to be. */
enum Fate { IN_FLIGHT, LOST, SACKED };

/* A segment that has been sent but not cumulatively acknowledged. */
typedef struct {
    int64_t end;    /* offset in the byte stream */
    double sent;    /* time of the latest transmission */
    int32_t sacked; /* if SACKED: at least this many segments from here on are */
    int32_t run;    /* for the receiver, at both ends of a run of segments beyond a gap: its length */
    uint32_t turn;  /* counts all transmissions, so it orders those that are simultaneous */
    uint16_t size;
    uint8_t fate;
    bool is_missing : 1; /* has been marked as lost */
    bool retransmitted : 1, ends_packet : 1, received : 1;
} Segment;

typedef struct {
    Segment *ring; /* NULL while nothing is outstanding */
    uint32_t capacity;
    int32_t num_sacked, num_lost, num_missing, num_packets;
    uint32_t num_lost_again;       /* retransmissions ever marked as lost */
    int64_t una, next;             /* SND.UNA and SND.NXT */
    int64_t una_offset, next_offset;
    int64_t first_unchecked;       /* no original transmission before this is in flight */
    int64_t first_lost;            /* no original transmission before this awaits retransmission */
    List retransmissions;          /* in flight, in the order of transmission */
    List lost_again;               /* retransmissions that await retransmission */
    uint32_t last_turn;
    uint32_t rack_turn;            /* the latest of any delivered segment (RFC 8985) */
    double rack_rtt;
} Scoreboard;

/* What one ACK has revealed. */
typedef struct {
    bool advanced;            /* the cumulative ACK */
    int32_t delivered;        /* segments that are newly acknowledged or SACKed */
    int64_t first_original;   /* the first of them that was never retransmitted, or INT64_MAX */
    double oldest, newest;    /* the range of such segments' transmission times */
    bool covers_retransmission;
} Feedback;

typedef struct {
    double smoothed, variation, min, rto;
    double margin;     /* by which the RTO exceeds SRTT */
    int64_t round_end; /* the margin may fall when `una` passes this */
} RttEstimate;

/* RFC 9438, section 4.1.2. */
typedef struct {
    double w_max;      /* 0 before the first epoch, and after a timeout */
    double cwnd_prior; /* 0 before the first congestion event */
    double t_epoch;    /* NEVER until congestion avoidance starts */
    double k, w_est;
} Cubic;

typedef struct {
    int64_t window_end; /* RFC 9406, section 4.2 */
    int32_t rtt_sample_count;
    bool has_ended;     /* a slow start, since the handshake or the last timeout */
    double current_round_min_rtt;
    double train_start, train_end; /* of the closely spaced ACKs with which the round began */
} HyStart;

typedef struct {
    int32_t cwnd, ssthresh;
    double fraction; /* of a segment, by which the real-valued window exceeds `cwnd` */
    Cubic cubic;
} Window;

/* The use of the congestion window (RFC 7661). */
typedef struct {
    bool is_cwnd_limited;
    int32_t pipe_ack;         /* the data in flight, which the next RTT acknowledges */
    int64_t sample_end;       /* both hold until `una` gets here */
    double last_ack;          /* or the end of an idle period, if that is later */
} Usage;

enum Phase { OPEN, YIELDING /* to a full host queue */, FAST_RECOVERY, TIMEOUT_RECOVERY };
enum FrtoStep { FRTO_OFF, FRTO_FIRST_ACK, FRTO_SECOND_ACK };

typedef struct {
    uint8_t phase, frto;
    bool probe_is_retransmission;
    int32_t prr_delivered, prr_out; /* RFC 9937 */
    int32_t recover_fs;             /* 0 until the first ACK of the reduction */
    int64_t point;                  /* the phase ends when `una` gets here */
    int64_t probe_end;              /* `next` after the unresolved tail loss probe, or 0 */
    double start;
    Window before;                  /* the window at `start` */
    double rto_deadline, probe_deadline, reorder_deadline;
    Timer timer;
} Recovery;

typedef struct {
    int64_t written, accepted; /* ends of the application's data, and of the part that is in the buffer */
    int32_t size, max_size, block_size;
    bool watches_unsent, watches_buffer;
    List record_ends;          /* unsent offsets that no packet spans (MSG_EOR) */
} SendBuffer;

typedef struct {
    int32_t num_packets;
    bool blocks_sender;
    double max_rate, pacer_ready;
    List paced;
    Timer timer;
} HostQueue;

typedef struct {
    int64_t window_edge, block_end;
    int32_t max_window;
    bool keeps_up; /* with the write in progress */
    double pacing_rate, last_sent;
} Sender;

typedef struct { int64_t start, end; } Range;

typedef struct {
    int64_t next, next_offset; /* RCV.NXT */
    int64_t acked_offset;      /* `next_offset` in the last ACK */
    int32_t beyond_gap;        /* bytes */
    Range blocks[MAX_SACK_BLOCKS];
    uint8_t num_blocks;
    uint8_t quick_acks, unreported_packets;
    double echo, last_arrival;
    Timer timer;
} Receiver;

typedef struct {
    int64_t edge;
    int32_t unit, buffer, max_buffer;
    int32_t limit;                       /* on the window, which arriving data raises */
    int32_t num_pieces, piece_packets;   /* in the buffer, and in its last piece */
    int64_t piece_start, freed_offset;
    int64_t counted_offset;              /* autotuning: what had been read at `counted_at` */
    double counted_at;
} ReceiveWindow;

/* The receiving application. */
typedef struct {
    List messages;
    int64_t offset, message_start, last_size;
    int32_t expected; /* bytes of the next message for which it waits */
} Reader;

struct Connection {
    int32_t id;
    bool established, closed;
    uint8_t num_syns;
    Port **forward, **reverse;
    double base_rtt; /* propagation delay when the connection was opened */
    SendBuffer buffer;
    Sender sender;
    Scoreboard board;
    RttEstimate rtt;
    Window window;
    Usage usage;
    HyStart hystart;
    Recovery recovery;
    HostQueue host;
    Receiver receiver;
    ReceiveWindow receive_window;
    Reader reader;
};

static inline Segment *get_segment(Connection *c, int64_t number) {
    return &c->board.ring[number & (c->board.capacity - 1)];
}
static inline int32_t count_outstanding(const Connection *c) { return c->board.next - c->board.una; }
/* "Pipe" in RFC 6675. */
static inline int32_t count_in_flight(const Connection *c) {
    return count_outstanding(c) - c->board.num_sacked - c->board.num_lost;
}
static inline int32_t get_payload(const Item *packet) { return packet->size - packet->count * HEADER_SIZE; }

/* connection.c */
void open_connection(Connection *c, bool established);
void close_connection(Connection *c); /* packets in flight still arrive, but nothing more is sent */
Item *new_packet(Connection *c, int kind, int32_t size);

/* send_buffer.c */
void init_send_buffer(Connection *c, int32_t max_size, bool autotuned);
void write_data(Connection *c, int64_t size, bool is_message); /* a message causes DELIVERED when it has been read */
void watch_unsent(Connection *c, int64_t limit); /* WRITABLE now if at most `limit` is unsent, else when nothing is */
void end_record(Connection *c, int64_t offset);
void watch_buffer(Connection *c);                /* WRITABLE when all written data is in the socket buffer */
void refill_send_buffer(Connection *c);
void on_all_sent(Connection *c);

/* sender.c */
void update_pacing_rate(Connection *c);
bool has_sendable_data(const Connection *c);
void transmit(Connection *c);
bool send_new_packet(Connection *c, int32_t limit);
bool resend_segment(Connection *c, int64_t number);
void on_ack(Connection *c, const Item *ack);

/* host_queue.c */
void init_host_queue(Connection *c, double max_rate);
bool is_backpressured(Connection *c);
bool host_has_room(Connection *c, int32_t size);
void hand_to_host(Connection *c, Item *packet);

/* scoreboard.c */
void record_transmission(Connection *c, int32_t payload);
void record_retransmission(Connection *c, int64_t first, int32_t count);
Feedback record_ack(Connection *c, const Item *ack);
double mark_losses(Connection *c, double reordering_window);
void mark_all_lost(Connection *c);
void unmark_losses(Connection *c);
int64_t find_lost_segment(Connection *c);

/* rtt.c */
double get_initial_margin(double sample);
double get_timestamp_age(double stamp);
void init_rtt(Connection *c, double sample);
void add_rtt_sample(Connection *c, double sample);

/* congestion.c */
void note_window_usage(Connection *c);
void grow_window(Connection *c, int32_t acked);
void lower_threshold(Connection *c);
void restart_after_idle(Connection *c);

/* cubic.c */
double advance_cubic(Connection *c, double cwnd, int32_t segments_acked);
void pause_cubic(Cubic *cubic, double duration);
int32_t back_off_cubic(Cubic *cubic, double cwnd);

/* hystart.c */
void init_hystart(Connection *c);
void run_hystart(Connection *c, double rtt);

/* recovery.c */
void init_recovery(Connection *c);
void update_recovery(Connection *c, const Item *ack, const Feedback *feedback);
void restart_rto(Connection *c);
void on_host_queue_full(Connection *c);
void on_new_data_sent(Connection *c);
void arm_recovery_timer(Connection *c);

/* receiver.c */
void init_receiver(Connection *c, int32_t max_buffer);
void on_data(Connection *c, const Item *packet);

/* receive_window.c */
void init_receive_window(Connection *c, int32_t max_buffer);
void charge_receive_buffer(Connection *c, int32_t payload);
bool read_if_ready(Connection *c);
bool has_window_doubled(const Connection *c);
int64_t advertise_window(Connection *c);
