/* The event queue of the timers. Equal deadlines expire in the order in which they were queued.
 *
 * Most events are a packet's next hop, and are due before nearly all others. A short sorted array holds those, which is
 * faster than the binary heap that holds the rest. The order of expiry does not depend on where an event is.
 */
#include "core.h"

#define MAX_IMMINENT 32
#define IMMINENT_DELAY 2e-3

typedef struct { double time; uint32_t order; Timer *timer; } Event;

double now;
static Event *heap;
static uint32_t size, capacity, num_queued;
static Event imminent[MAX_IMMINENT]; /* the earliest is last */
static uint32_t num_imminent;

static inline bool precedes(const Event *a, const Event *b) {
    return (a->time < b->time) | ((a->time == b->time) & ((int32_t)(a->order - b->order) < 0));
}

static inline void sift_up(uint32_t index, Event event) {
    for (; index && precedes(&event, &heap[(index - 1) / 2]); index = (index - 1) / 2) heap[index] = heap[(index - 1) / 2];
    heap[index] = event;
}

static void remove_first(void) {
    uint32_t index = 0;
    size--;
    for (uint32_t child = 1; child < size; index = child, child = 2 * index + 1) {
        child += precedes(&heap[child + 1], &heap[child]) & (child + 1 < size);
        heap[index] = heap[child];
    }
    sift_up(index, heap[size]);
}

__attribute__((noinline)) static void add_to_heap(Event event) {
    if (size == capacity) {
        Event *old = heap;
        capacity = capacity ? 2 * capacity : 256;
        heap = allocate(capacity * sizeof(Event));
        for (uint32_t i = 0; i < size; i++) heap[i] = old[i];
    }
    sift_up(size++, event);
}

static void add_imminent(Event event) {
    Event *slot = &imminent[num_imminent++];
    for (; slot > imminent && slot[-1].time <= event.time; slot--) *slot = slot[-1];
    *slot = event;
}

/* Moves the earliest event to `event`. Returns false if none is due by `limit`. */
static bool take_event(Event *event, double limit) {
    bool is_imminent = num_imminent && (!size || precedes(&imminent[num_imminent - 1], heap));
    if (!is_imminent && !size) return false;
    *event = is_imminent ? imminent[num_imminent - 1] : heap[0];
    if (event->time > limit) return false;
    if (is_imminent) num_imminent--;
    else remove_first();
    return true;
}

void init_timer(Timer *timer, void (*expire)(Timer *)) { *timer = (Timer){NEVER, NEVER, expire}; }

ALWAYS_INLINE void set_timer(Timer *timer, double deadline) {
    timer->deadline = deadline;
    if (deadline >= timer->queued) return;
    timer->queued = deadline;
    Event event = {deadline, num_queued++, timer};
    if (num_imminent < MAX_IMMINENT && deadline < now + IMMINENT_DELAY) add_imminent(event);
    else add_to_heap(event);
}

/* Handles the next event. Returns false if none is due by `limit`. */
ALWAYS_INLINE bool expire_next_timer(double limit) {
    Event event;
    if (!take_event(&event, limit)) return false;
    Timer *timer = event.timer;
    if (event.time != timer->queued) return true; /* superseded by an earlier event */
    timer->queued = NEVER;
    if (timer->deadline > event.time) {
        set_timer(timer, timer->deadline);
    } else {
        now = MAX(now, event.time);
        timer->deadline = NEVER;
        timer->expire(timer);
    }
    return true;
}

double round_up_to_tick(double seconds) { return __builtin_ceil(seconds * (1 / TICK) - 1e-6) * TICK; }

/* Returns the expiry of a TCP timer: the first tick of the clock after the timeout. */
double get_deadline(double timeout) { return (__builtin_floor((now + timeout) * (1 / TICK) + 1e-6) + 1) * TICK; }
