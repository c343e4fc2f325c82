/* Stands before NVIDIA's libnvrtc.so, which it is linked to, and saves each thread's latest source for driver.c. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

int nvrtcCreateProgram(void *program, const char *source, const char *name, int count, void *headers, void *names) {
    char path[4096];
    snprintf(path, sizeof path, "%s/%d.cu", getenv("STAND_IN_FOLDER"), gettid());
    FILE *file = fopen(path, "we");
    if (!file || fputs(source, file) < 0 || fclose(file)) abort();
    __typeof__(nvrtcCreateProgram) *create = dlsym(RTLD_NEXT, __func__);
    return create(program, source, name, count, headers, names);
}
