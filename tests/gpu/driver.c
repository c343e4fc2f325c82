/* A stand-in for NVIDIA's libcuda.so. It runs no kernel: it saves the PTX that it is given, checks each
 * launch against the hardware's limits, and logs what a program asks of it.
 *
 *   STAND_IN_FOLDER      gets N.ptx for each module, and the file `calls`
 *   STAND_IN_CAPABILITY  the compute capability, such as 86
 *   STAND_IN_VERSION     the driver's CUDA version; below 13000 it refuses all PTX, as one older than NVRTC does
 *   STAND_IN_GPUS        how many there are
 *   STAND_IN_MIB         the memory of each
 */
#include <fcntl.h>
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

/* Device addresses are never dereferenced, so each has its size in its upper bits. */
static atomic_size_t allocated;
int cuMemAlloc_v2(uint64_t *address, size_t bytes) {
    size_t blocks = (bytes + ALIGNMENT - 1) / ALIGNMENT;
    if (allocated + blocks * ALIGNMENT > total_bytes() * setting("STAND_IN_GPUS", 1)) return OUT_OF_MEMORY;
    dprintf(calls, "allocate %zu %zu\n", bytes, allocated += blocks * ALIGNMENT);
    return *address = (uint64_t)blocks << 36, SUCCESS;
}
int cuMemFree_v2(uint64_t address) { return allocated -= (address >> 36) * ALIGNMENT, SUCCESS; }
int cuMemAllocAsync(uint64_t *address, size_t bytes, void *stream) { return cuMemAlloc_v2(address, bytes); }
int cuMemFreeAsync(uint64_t address, void *stream) { return cuMemFree_v2(address); }
int cuMemAllocHost_v2(void **memory, size_t bytes) { return posix_memalign(memory, 4096, bytes) ? OUT_OF_MEMORY : SUCCESS; }
int cuMemFreeHost(void *memory) { return free(memory), SUCCESS; }

int cuMemcpyHtoDAsync_v2(uint64_t to, const void *from, size_t bytes, void *stream) {
    return dprintf(calls, "upload %zu\n", bytes), SUCCESS;
}
int cuMemcpyDtoDAsync_v2(uint64_t to, uint64_t from, size_t bytes, void *stream) { return SUCCESS; }

/* Every value that is read back is 4, which is finite and passes the test on opening a GPU. */
int cuMemcpyDtoHAsync_v2(float *to, uint64_t from, size_t bytes, void *stream) {
    for (size_t at = 0; at < bytes / sizeof *to; at++) to[at] = 4;
    return dprintf(calls, "read %zu\n", bytes), SUCCESS;
}

struct side { size_t x, y; int memory; void *host; uint64_t device; void *array; size_t pitch; };
struct copy { struct side from, to; size_t width, height; };
int cuMemcpy2DAsync_v2(const struct copy *copy, void *stream) {
    size_t bytes = copy->width * copy->height;
    if (copy->to.memory == HOST_MEMORY) return cuMemcpyDtoHAsync_v2(copy->to.host, 0, bytes, stream);
    return cuMemcpyHtoDAsync_v2(0, copy->from.host, bytes, stream);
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

struct function { char *name; int shared_bytes; };
int cuModuleGetFunction(struct function **function, void *module, const char *name) {
    *function = malloc(sizeof **function);
    **function = (struct function){strdup(name), DEFAULT_SHARED_BYTES};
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
    return dprintf(calls, "launch %s %zu %ld\n", function->name, threads, (long)context - 1), SUCCESS;
}
