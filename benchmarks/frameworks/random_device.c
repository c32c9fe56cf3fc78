/* Preload this to make libstdc++'s std::random_device read the guest's seeded generator instead of RDSEED. */
#include <sys/random.h>

/* std::random_device::_M_getval() */
unsigned _ZNSt13random_device9_M_getvalEv(void *self)
{
	unsigned value = 0;

	getrandom(&value, sizeof(value), 0);
	return value;
}
