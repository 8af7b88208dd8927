/* Tells valgrind's callgrind which parts of bench/counted.py to count. Without valgrind it does nothing. */
#include <valgrind/callgrind.h>

void begin(void) { CALLGRIND_START_INSTRUMENTATION; CALLGRIND_ZERO_STATS; }

/* Stops or resumes counting, for the calling thread alone. */
void toggle(void) { CALLGRIND_TOGGLE_COLLECT; }

void end(const char *part) { CALLGRIND_DUMP_STATS_AT(part); CALLGRIND_STOP_INSTRUMENTATION; }
