// Runs a CUDA kernel on the host. Blocks run in turn, and their threads are fibres that meet at barriers.
// Every other launch takes both in reverse, so that a result which depends on their order does not repeat.
#include <ucontext.h>

#define __global__
#define __device__
#define __host__
#define __grid_constant__
#define __forceinline__ inline
#define __launch_bounds__(threads)
#define __align__(bytes) __attribute__((aligned(bytes)))

#define UNARY(name) static float name(float x) { return __builtin_##name##f(x); }
UNARY(exp) UNARY(log) UNARY(log1p) UNARY(sqrt) UNARY(erf) UNARY(tanh) UNARY(fabs) UNARY(floor) UNARY(ceil) UNARY(trunc)
static float abs(float x) { return fabs(x); }
static int abs(int x) { return __builtin_abs(x); }
static float rsqrt(float x) { return 1 / sqrt(x); }
static float pow(float x, float y) { return __builtin_powf(x, y); }
static float fma(float a, float b, float c) { return __builtin_fmaf(a, b, c); }
static bool isnan(float x) { return x != x; }
// As in CUDA, these ignore a NaN.
template <class T> static T max(T a, T b) { return a > b || b != b ? a : b; }
template <class T> static T min(T a, T b) { return a < b || b != b ? a : b; }
static float fmaxf(float a, float b) { return max(a, b); }
static float fminf(float a, float b) { return min(a, b); }
static unsigned __umulhi(unsigned a, unsigned b) { return (unsigned long)a * b >> 32; }
template <class T> static T __ldg(const T *at) { return *at; }
template <class T> static T atomicAdd(T *at, T value) { T old = *at; return *at += value, old; }

struct uint3 { unsigned x, y, z; };
static uint3 gridDim, blockDim, blockIdx, threadIdx;
static constexpr int warpSize = 32;
alignas(1024) static char shared_memory[228 << 10];

namespace fibres {
enum State { READY, AT_WARP_BARRIER, AT_BLOCK_BARRIER, DONE };
static struct { ucontext_t context; State state; char stack[32 << 10]; } all[1024];
static ucontext_t scheduler;
static unsigned current, launches;
static void **arguments;
static void (*body)();

static void wait(State state) {
    all[current].state = state;
    swapcontext(&all[current].context, &scheduler);
}

static uint3 position(unsigned long at, uint3 size) {
    return {unsigned(at % size.x), unsigned(at / size.x % size.y), unsigned(at / size.x / size.y)};
}
static unsigned long in_order(unsigned long at, unsigned long count) { return launches % 2 ? count - 1 - at : at; }

// Runs each thread that is in this state up to its next barrier.
static bool resume(State state, unsigned threads) {
    bool any = false;
    for (unsigned at = 0; at < threads; at++) {
        if (all[current = in_order(at, threads)].state != state) continue;
        threadIdx = position(current, blockDim), any = true;
        swapcontext(&scheduler, &all[current].context);
    }
    return any;
}

static void run_block(unsigned threads) {
    for (auto *it = all; it < all + threads; it++) {
        if (!it->context.uc_stack.ss_sp) getcontext(&it->context);
        it->context.uc_stack = {it->stack, 0, sizeof it->stack}, it->state = READY;
        makecontext(&it->context, [] { body(), wait(DONE); }, 0);
    }
    while (resume(READY, threads) || resume(AT_WARP_BARRIER, threads) || resume(AT_BLOCK_BARRIER, threads)) {}
}

static void run_grid(unsigned shared_bytes, bool has_barriers) {
    unsigned long blocks = 1ul * gridDim.x * gridDim.y * gridDim.z, threads = blockDim.x * blockDim.y * blockDim.z;
    launches++;
    for (unsigned long block = 0; block < blocks; block++) {
        blockIdx = position(in_order(block, blocks), gridDim);
        __builtin_memset(shared_memory, 0xff, shared_bytes);
        if (has_barriers) run_block(threads);
        else for (unsigned at = 0; at < threads; at++) threadIdx = position(in_order(at, threads), blockDim), body();
    }
}

template <class T> static T next(void **&argument) {
    T value;
    return __builtin_memcpy(&value, *argument++, sizeof value), value;
}

template <class... Parameter> static void call(void (*kernel)(Parameter...)) {
    // Braces evaluate their arguments in order.
    struct Call { Call(void (*kernel)(Parameter...), Parameter... values) { kernel(values...); } };
    void **argument = arguments;
    Call{kernel, next<Parameter>(argument)...};
}
}

static void __syncthreads() { fibres::wait(fibres::AT_BLOCK_BARRIER); }
static void __syncwarp(unsigned = ~0u) { fibres::wait(fibres::AT_WARP_BARRIER); }
static unsigned __activemask() { return ~0u; }
template <class T> static T __shfl_sync(unsigned, T value, unsigned lane) {
    static T values[1024];
    values[fibres::current] = value, __syncwarp();
    value = values[fibres::current / warpSize * warpSize + lane % warpSize], __syncwarp();
    return value;
}
template <class T> static T __shfl_xor_sync(unsigned mask, T value, unsigned bits) {
    return __shfl_sync(mask, value, fibres::current ^ bits);
}

#define ENTRY(kernel, has_barriers) \
    extern "C" void stand_in_launch(const uint3 *sizes, unsigned shared_bytes, void **arguments) { \
        gridDim = sizes[0], blockDim = sizes[1], fibres::arguments = arguments; \
        fibres::body = [] { fibres::call(kernel); }; \
        fibres::run_grid(shared_bytes, has_barriers); \
    }
