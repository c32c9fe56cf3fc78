/* Allocation from WebAssembly's linear memory, which is released only with the whole instance. */
#include "core.h"

#define PAGE_SIZE 65536
#define MIN_GROWTH 16 /* pages */

static uint64_t cursor, end;
static Item *free_items;
static void *free_blocks[32];

/* Returns zeroed memory. Traps if the address space is exhausted. */
void *allocate(size_t size) {
    size = (size + 15) & ~(size_t)15;
    if (cursor + size > end) {
        size_t pages = MAX(size / PAGE_SIZE + 1, (size_t)MIN_GROWTH), first = __builtin_wasm_memory_grow(0, pages);
        if (first == SIZE_MAX) __builtin_trap();
        cursor = (uint64_t)first * PAGE_SIZE;
        end = cursor + (uint64_t)pages * PAGE_SIZE;
    }
    cursor += size;
    return (void *)(uintptr_t)(cursor - size);
}

/* Returns uninitialised memory that can be reused. `size` must be a power of two. */
void *allocate_block(size_t size) {
    void **list = &free_blocks[__builtin_ctzl(size)], *block = *list;
    if (!block) return allocate(size);
    *list = *(void **)block;
    return block;
}

void free_block(void *block, size_t size) {
    void **list = &free_blocks[__builtin_ctzl(size)];
    *(void **)block = *list;
    *list = block;
}

Item *new_item(Connection *c, int kind) {
    Item *item = free_items;
    if (item) free_items = item->next;
    else item = allocate(sizeof(Item));
    item->connection = c;
    item->kind = kind;
    item->local = false;
    item->count = 1;
    return item;
}

void free_item(Item *item) {
    item->next = free_items;
    free_items = item;
}
