#include "CProcessor.h"

#include <pthread.h>
#include <string.h>

// Eight tables let the loop fold eight bytes a step (Kounavis and Berry, "slicing-by-8").
static uint32_t table[8][256];
static pthread_once_t table_once = PTHREAD_ONCE_INIT;

static void fill_table(void) {
  const uint32_t polynomial = 0x82F63B78u;  // Castagnoli, reflected
  for (uint32_t i = 0; i < 256; i++) {
    uint32_t crc = i;
    for (int bit = 0; bit < 8; bit++) crc = (crc >> 1) ^ (polynomial & (0u - (crc & 1)));
    table[0][i] = crc;
  }
  for (uint32_t i = 0; i < 256; i++)
    for (int slice = 1; slice < 8; slice++)
      table[slice][i] = (table[slice - 1][i] >> 8) ^ table[0][table[slice - 1][i] & 0xFF];
}

uint32_t martlet_crc32c_portable(uint32_t crc, const void *bytes, size_t count) {
  pthread_once(&table_once, fill_table);
  const uint8_t *p = bytes;
  crc = ~crc;
  while (count >= 8) {
    uint32_t low = (uint32_t)p[0] | (uint32_t)p[1] << 8 | (uint32_t)p[2] << 16 | (uint32_t)p[3] << 24;
    low ^= crc;
    crc = table[7][low & 0xFF] ^ table[6][(low >> 8) & 0xFF] ^ table[5][(low >> 16) & 0xFF] ^
          table[4][low >> 24] ^ table[3][p[4]] ^ table[2][p[5]] ^ table[1][p[6]] ^ table[0][p[7]];
    p += 8;
    count -= 8;
  }
  while (count-- > 0) crc = (crc >> 8) ^ table[0][(crc ^ *p++) & 0xFF];
  return ~crc;
}

#if defined(__x86_64__)
#include <nmmintrin.h>
#define WITH_INSTRUCTION __attribute__((target("sse4.2")))
#define has_instruction() __builtin_cpu_supports("sse4.2")
#define add_word _mm_crc32_u64
#define add_byte _mm_crc32_u8
#elif defined(__aarch64__)
#include <sys/auxv.h>
#define WITH_INSTRUCTION __attribute__((target("crc")))
#define has_instruction() (getauxval(AT_HWCAP) & HWCAP_CRC32)
#define add_word(crc, word) __builtin_arm_crc32cd((uint32_t)(crc), word)
#define add_byte __builtin_arm_crc32cb
#endif

#ifdef WITH_INSTRUCTION
// The instruction takes three cycles, but a new one can start in each. So long input is summed in three lanes at once.
enum { lane_bytes = 1024 };
// What a lane of zeros makes of each byte of the register. The sum is linear, so this joins the lanes.
static uint32_t lane_table[4][256];
static pthread_once_t lane_table_once = PTHREAD_ONCE_INIT;

WITH_INSTRUCTION static void fill_lane_table(void) {
  for (int byte = 0; byte < 4; byte++)
    for (uint32_t i = 0; i < 256; i++) {
      uint64_t crc = i << (8 * byte);
      for (int word = 0; word < lane_bytes / 8; word++) crc = add_word(crc, 0);
      lane_table[byte][i] = (uint32_t)crc;
    }
}

static uint64_t skip_lane(uint64_t crc) {
  return lane_table[0][crc & 0xFF] ^ lane_table[1][(crc >> 8) & 0xFF] ^ lane_table[2][(crc >> 16) & 0xFF] ^
         lane_table[3][(crc >> 24) & 0xFF];
}

WITH_INSTRUCTION static uint32_t crc32c_by_instruction(uint32_t crc, const uint8_t *p, size_t count) {
  uint64_t wide = (uint32_t)~crc;
  if (count >= 3 * lane_bytes) pthread_once(&lane_table_once, fill_lane_table);
  for (; count >= 3 * lane_bytes; p += 3 * lane_bytes, count -= 3 * lane_bytes) {
    uint64_t second = 0, third = 0;
    for (size_t offset = 0; offset < lane_bytes; offset += 8) {
      uint64_t words[3];
      for (int lane = 0; lane < 3; lane++) memcpy(&words[lane], p + lane * lane_bytes + offset, 8);
      wide = add_word(wide, words[0]);
      second = add_word(second, words[1]);
      third = add_word(third, words[2]);
    }
    wide = skip_lane(skip_lane(wide) ^ second) ^ third;
  }
  while (count >= 8) {
    uint64_t word;
    memcpy(&word, p, 8);
    wide = add_word(wide, word);
    p += 8;
    count -= 8;
  }
  uint32_t narrow = (uint32_t)wide;
  while (count-- > 0) narrow = add_byte(narrow, *p++);
  return ~narrow;
}
#endif

uint32_t martlet_crc32c(uint32_t crc, const void *bytes, size_t count) {
#ifdef WITH_INSTRUCTION
  if (has_instruction()) return crc32c_by_instruction(crc, bytes, count);
#endif
  return martlet_crc32c_portable(crc, bytes, count);
}
