/*
 * Check that FP registers survive context switches, signals, fork and page faults. Prints each failing case.
 */
#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

/* Return whether a value in xmm9 is preserved across a system call. */
static int survives(double mark, long call, long first, long second, long *result)
{
	double after;

	asm volatile("movsd %[mark], %%xmm9\n\tsyscall\n\tmovsd %%xmm9, %[after]"
		     : [after] "=m"(after), "=a"(*result)
		     : [mark] "m"(mark), "a"(call), "D"(first), "S"(second)
		     : "rcx", "r11", "xmm9", "memory");
	return after == mark;
}

static int survives_fault(double mark, volatile char *page)
{
	double after;

	asm volatile("movsd %[mark], %%xmm9\n\tmovb $1, (%[page])\n\tmovsd %%xmm9, %[after]"
		     : [after] "=m"(after)
		     : [mark] "m"(mark), [page] "r"(page)
		     : "xmm9", "memory");
	return after == mark;
}

static void overwrite(int signal)
{
	double other = signal;

	asm volatile("movsd %0, %%xmm9" : : "m"(other) : "xmm9");
}

static void *yield_loop(void *mark)
{
	long result, lost = 0;

	for (int turn = 0; turn < 200; turn++)
		lost += !survives(*(double *)mark + turn, SYS_sched_yield, 0, 0, &result);
	return (void *)lost;
}

int main(void)
{
	double marks[] = {1e3, 2e6, 3e9};
	pthread_t threads[3];
	long child, lost = 0;
	void *thread_lost;
	int status;

	for (int i = 0; i < 3; i++)
		pthread_create(&threads[i], NULL, yield_loop, &marks[i]);
	for (int i = 0; i < 3; i++, lost += (long)thread_lost)
		pthread_join(threads[i], &thread_lost);
	if (lost)
		puts("threads");

	signal(SIGUSR1, overwrite);
	if (!survives(4.5, SYS_kill, getpid(), SIGUSR1, &child))
		puts("signal");

	status = !survives(5.5, SYS_fork, 0, 0, &child);
	if (child == 0)
		_exit(status);
	if (status)
		puts("fork, parent");
	wait(&status);
	if (status)
		puts("fork, child");

	if (!survives_fault(6.5, mmap(NULL, 4096, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0)))
		puts("page fault");
	return 0;
}
