/*
 * Keeps a static glibc from loading shared libraries. scripts/build/binaries links this file with --wrap=__libc_dlopen_mode.
 *
 * Even a static glibc loads the NSS modules that /etc/nsswitch.conf names, to look up hosts and users. Those modules
 * need the glibc that they were built with, and crash under any other. With this file they count as unavailable, so
 * lookups use the built-in `files` and `dns`.
 */
#include <features.h>

#if !__GLIBC_PREREQ(2, 34)
#error "a static build needs glibc 2.34 or newer, which has the NSS services `files` and `dns` built in"
#endif

void *__wrap___libc_dlopen_mode(const char *name, int mode) { return 0; }
