/* A stand-in for NVIDIA's libcuda.so. It saves the PTX that it is given, checks each
 * launch against the hardware's limits, and logs what a program asks of it.
 *
 *   STAND_IN_FOLDER      gets N.ptx for each module, and the file `calls`
 *   STAND_IN_CAPABILITY  the compute capability, such as 86
 *   STAND_IN_VERSION     the driver's CUDA version; below 13000 it refuses all PTX, as one older than NVRTC does
 *   STAND_IN_GPUS        how many there are
 *   STAND_IN_MIB         the memory of each
 *   STAND_IN_COMPILER    set by `computing`; without it, there is no device memory and no kernel runs
 */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

enum { SUCCESS = 0, INVALID_VALUE = 1, OUT_OF_MEMORY = 2, UNSUPPORTED_PTX_VERSION = 222 };
enum { HOST_MEMORY = 1, ALIGNMENT = 512, DEFAULT_SHARED_BYTES = 48 << 10 };

static long setting(const char *name, long fallback) {
    const char *value = getenv(name);
    return value ? atol(value) : fallback;
}

static int open_in_folder(const char *name) {
    char path[4096];
    snprintf(path, sizeof path, "%s/%s", getenv("STAND_IN_FOLDER"), name);
    return open(path, O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0644);
}

static int computes(void) { return getenv("STAND_IN_COMPILER") != NULL; }

static int calls;
__attribute__((constructor)) static void open_log(void) { calls = open_in_folder("calls"); }

/* A context is the number of its GPU, plus one. */
static _Thread_local intptr_t context;
static size_t total_bytes(void) { return (size_t)setting("STAND_IN_MIB", 4096) << 20; }
static int shared_bytes_max(void) {
    long capability = setting("STAND_IN_CAPABILITY", 86);
    return (capability >= 90 ? 227 : capability >= 80 ? 99 : 64) << 10;
}

int cuInit(unsigned flags) { return SUCCESS; }
int cuDriverGetVersion(int *version) { return *version = setting("STAND_IN_VERSION", 13000), SUCCESS; }
int cuDeviceGetCount(int *count) { return *count = setting("STAND_IN_GPUS", 1), SUCCESS; }
int cuDeviceGet(int *device, int index) { return *device = index, SUCCESS; }
int cuDeviceGetName(char *name, int size, int device) { return snprintf(name, size, "Stand-in GPU"), SUCCESS; }
int cuDeviceGetPCIBusId(char *id, int size, int device) { return snprintf(id, size, "0000:%02x:00.0", device + 1), SUCCESS; }
int cuDeviceTotalMem_v2(size_t *bytes, int device) { return *bytes = total_bytes(), SUCCESS; }
int cuDevicePrimaryCtxRetain(intptr_t *retained, int device) { return *retained = device + 1, SUCCESS; }
int cuCtxSetCurrent(intptr_t current) { return context = current, SUCCESS; }
int cuGetErrorName(int error, const char **name) { return *name = "CUDA_ERROR", SUCCESS; }
int cuGetErrorString(int error, const char **text) { return *text = "refused by the stand-in driver", SUCCESS; }

int cuDeviceGetAttribute(int *value, int attribute, int device) {
    switch (attribute) {
    case 1: case 2: case 3: *value = 1024; break; /* threads of a block: in all, x, y */
    case 4: *value = 64; break;                   /* and z */
    case 5: *value = INT32_MAX; break;            /* blocks of a grid: x */
    case 6: case 7: *value = 65535; break;        /* y, z */
    case 10: *value = 32; break;                  /* warp size */
    case 16: *value = 40; break;                  /* multiprocessors */
    case 75: *value = setting("STAND_IN_CAPABILITY", 86) / 10; break;
    case 76: *value = setting("STAND_IN_CAPABILITY", 86) % 10; break;
    case 97: *value = shared_bytes_max(); break;
    default: return INVALID_VALUE;
    }
    return SUCCESS;
}

static int new_handle(intptr_t *handle) {
    static atomic_intptr_t last;
    return *handle = ++last, SUCCESS;
}

int cuStreamCreate(intptr_t *stream, unsigned flags) { return new_handle(stream); }
int cuStreamDestroy_v2(void *stream) { return SUCCESS; }
int cuStreamWaitEvent(void *stream, void *event, unsigned flags) { return SUCCESS; }
int cuStreamSynchronize(void *stream) { return dprintf(calls, "wait stream\n"), SUCCESS; }
int cuEventCreate(intptr_t *event, unsigned flags) { return new_handle(event); }
int cuEventRecord(void *event, void *stream) { return SUCCESS; }
int cuEventDestroy_v2(void *event) { return SUCCESS; }
int cuEventSynchronize(void *event) { return dprintf(calls, "wait event\n"), SUCCESS; }

/* An allocation follows its size. Fresh memory holds NaN, or -1. */
static atomic_size_t allocated;
int cuMemAlloc_v2(uint64_t *address, size_t bytes) {
    size_t size = (bytes + ALIGNMENT - 1) / ALIGNMENT * ALIGNMENT, backed = computes() ? size : 0;
    if (allocated + size > total_bytes() * setting("STAND_IN_GPUS", 1))
        return dprintf(calls, "refuse %zu\n", bytes), OUT_OF_MEMORY;
    dprintf(calls, "allocate %zu %zu\n", bytes, allocated += size);
    size_t *header = aligned_alloc(ALIGNMENT, ALIGNMENT + backed);
    *header = size;
    return *address = (uint64_t)memset((char *)header + ALIGNMENT, 0xff, backed), SUCCESS;
}
int cuMemFree_v2(uint64_t address) {
    size_t *header = (size_t *)(address - ALIGNMENT);
    return allocated -= *header, free(header), SUCCESS;
}
int cuMemAllocAsync(uint64_t *address, size_t bytes, void *stream) { return cuMemAlloc_v2(address, bytes); }
int cuMemFreeAsync(uint64_t address, void *stream) { return cuMemFree_v2(address); }
int cuMemAllocHost_v2(void **memory, size_t bytes) { return posix_memalign(memory, 4096, bytes) ? OUT_OF_MEMORY : SUCCESS; }
int cuMemFreeHost(void *memory) { return free(memory), SUCCESS; }

int cuMemcpyDtoDAsync_v2(void *to, const void *from, size_t bytes, void *stream) {
    if (computes()) memmove(to, from, bytes);
    return SUCCESS;
}
int cuMemcpyHtoDAsync_v2(void *to, const void *from, size_t bytes, void *stream) {
    return dprintf(calls, "upload %zu\n", bytes), cuMemcpyDtoDAsync_v2(to, from, bytes, stream);
}

/* Without kernels every value is 4, which is finite and passes the test on opening a GPU. */
static int read_back(float *to, const void *from, size_t bytes) {
    for (size_t at = 0; at < bytes / sizeof *to; at++) to[at] = 4;
    return cuMemcpyDtoDAsync_v2(to, from, bytes, NULL);
}
int cuMemcpyDtoHAsync_v2(void *to, const void *from, size_t bytes, void *stream) {
    return dprintf(calls, "read %zu\n", bytes), read_back(to, from, bytes);
}

struct side { size_t x, y; int memory; char *host, *device; void *array; size_t pitch; };
struct copy { struct side from, to; size_t width, height; };
static void *row_of(const struct side *side, size_t row) {
    return (side->memory == HOST_MEMORY ? side->host : side->device) + (side->y + row) * side->pitch + side->x;
}
int cuMemcpy2DAsync_v2(const struct copy *copy, void *stream) {
    int reads = copy->to.memory == HOST_MEMORY;
    for (size_t row = 0; row < copy->height; row++) {
        void *to = row_of(&copy->to, row), *from = row_of(&copy->from, row);
        reads ? read_back(to, from, copy->width) : cuMemcpyDtoDAsync_v2(to, from, copy->width, stream);
    }
    return dprintf(calls, "%s %zu\n", reads ? "read" : "upload", copy->width * copy->height), SUCCESS;
}

int cuModuleLoadData(intptr_t *module, const char *ptx) {
    if (setting("STAND_IN_VERSION", 13000) < 13000) return UNSUPPORTED_PTX_VERSION;
    char name[64];
    new_handle(module);
    snprintf(name, sizeof name, "%d-%ld.ptx", getpid(), (long)*module);
    int file = open_in_folder(name);
    dprintf(file, "%s", ptx);
    return close(file), SUCCESS;
}

/* The kernel in the source that this thread has just given to NVRTC. */
static void *compiled(const char *name) {
    char command[1024], library[4096] = "";
    snprintf(command, sizeof command, "\"$STAND_IN_COMPILER\" %d %s", gettid(), name);
    FILE *output = popen(command, "re");
    void *loaded = fgets(library, sizeof library, output) ? dlopen(library, RTLD_NOW) : NULL;
    if (pclose(output) || !loaded) dprintf(1, "the stand-in cannot compile %s\n", name), abort();
    return dlsym(loaded, "stand_in_launch");
}

struct function { char *name; int shared_bytes; void (*launch)(unsigned *, unsigned, void **); };
int cuModuleGetFunction(struct function **function, void *module, const char *name) {
    *function = malloc(sizeof **function);
    **function = (struct function){strdup(name), DEFAULT_SHARED_BYTES, computes() ? compiled(name) : NULL};
    return SUCCESS;
}

int cuFuncSetAttribute(struct function *function, int attribute, int value) {
    if (attribute != 8 /* dynamic shared memory */ || value > shared_bytes_max()) return INVALID_VALUE;
    return function->shared_bytes = value, SUCCESS;
}

int cuLaunchKernel(struct function *function, unsigned grid_x, unsigned grid_y, unsigned grid_z, unsigned x,
                   unsigned y, unsigned z, unsigned shared_bytes, void *stream, void **arguments, void **extra) {
    size_t threads = (size_t)grid_x * grid_y * grid_z * x * y * z;
    if (!threads || x * y * z > 1024 || z > 64 || grid_y > 65535 || grid_z > 65535 ||
        shared_bytes > (unsigned)function->shared_bytes)
        return dprintf(calls, "invalid %s\n", function->name), INVALID_VALUE;
    static pthread_mutex_t running = PTHREAD_MUTEX_INITIALIZER;
    pthread_mutex_lock(&running);
    if (function->launch) function->launch((unsigned[]){grid_x, grid_y, grid_z, x, y, z}, shared_bytes, arguments);
    pthread_mutex_unlock(&running);
    return dprintf(calls, "launch %s %zu %ld\n", function->name, threads, (long)context - 1), SUCCESS;
}
