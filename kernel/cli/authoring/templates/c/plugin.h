// Texts, lists, JSON and the log, without the parts of libc that import WASI.
#pragma once
#include "WORLD.h"
#include <stdlib.h>
#include <string.h>

// The bytes of a text. Only `copy`, `JOIN` and `decimal` allocate; other functions return a part of their argument.
typedef WORLD_string_t string_t;

static inline string_t text(const char *literal) { return (string_t){(uint8_t *)literal, strlen(literal)}; }

static inline string_t after(string_t all, size_t count) { return (string_t){all.ptr + count, all.len - count}; }

static inline bool equal(string_t one, string_t other) {
    return one.len == other.len && (one.len == 0 || memcmp(one.ptr, other.ptr, one.len) == 0);
}

static inline void log_info(string_t message) {
    sampan_controller_0_2_0_logging_log(SAMPAN_CONTROLLER_0_2_0_LOGGING_LEVEL_INFO, &message);
}

// Aborts. The server reports the message as the cause of the failure.
static inline _Noreturn void fail(string_t message) {
    sampan_controller_0_2_0_logging_log(SAMPAN_CONTROLLER_0_2_0_LOGGING_LEVEL_ERROR, &message);
    __builtin_trap();
}

static inline void *resize(void *memory, size_t bytes) {
    void *resized = realloc(memory, bytes);
    if (!resized) fail(text("out of memory"));
    return resized;
}

static inline string_t join(const string_t *parts, size_t count) {
    string_t all = {NULL, 0};
    for (size_t i = 0; i < count; i++) {
        if (parts[i].len == 0) continue;
        all.ptr = resize(all.ptr, all.len + parts[i].len);
        memcpy(all.ptr + all.len, parts[i].ptr, parts[i].len);
        all.len += parts[i].len;
    }
    return all;
}

#define JOIN(...) join((string_t[]){__VA_ARGS__}, sizeof((string_t[]){__VA_ARGS__}) / sizeof(string_t))

static inline string_t copy(string_t original) { return join(&original, 1); }

static inline string_t decimal(uint32_t number) {
    uint8_t digits[10];
    size_t first = sizeof digits;
    do digits[--first] = (uint8_t)('0' + number % 10);
    while (number /= 10);
    return copy((string_t){digits + first, sizeof digits - first});
}

// Empties the place of a result, which is not initialised.
#define CLEAR(result) memset(result, 0, sizeof *(result))

// Appends a zeroed item to a list, and returns its address.
#define PUSH(list)                                                                                                     \
    ((list)->ptr = resize((list)->ptr, ++(list)->len * sizeof *(list)->ptr),                                           \
     (__typeof__((list)->ptr))CLEAR(&(list)->ptr[(list)->len - 1]))

// Sets the error of a function that returns a `result`.
static inline bool refuse(string_t *err, const char *reason) {
    *err = copy(text(reason));
    return false;
}

// Takes the next key or value from the inside of an object or array of valid JSON. It is empty at the end.
static inline string_t json_next(string_t *rest) {
    while (rest->len && strchr(" \t\r\n,:", rest->ptr[0])) *rest = after(*rest, 1);
    size_t end = 0, depth = 0;
    for (bool quoted = false; end < rest->len; end++) {
        uint8_t c = rest->ptr[end];
        if (quoted && c == '\\') end++;
        else if (c == '"') quoted = !quoted;
        else if (quoted) continue;
        else if (depth == 0 && strchr(" \t\r\n,:]}", c)) break;
        else if (c == '{' || c == '[') depth++;
        else if (c == '}' || c == ']') depth--;
    }
    string_t value = {rest->ptr, end};
    *rest = after(*rest, end);
    return value;
}

// Returns a value without its brackets or quotes. Escapes stay.
static inline string_t json_inside(string_t value) {
    return value.len < 2 ? text("") : (string_t){value.ptr + 1, value.len - 2};
}

// Returns the key of a member, with its quotes, and sets its value. Both are empty if the object lacks it.
static inline string_t json_member(string_t object, const char *name, string_t *value) {
    string_t rest = json_inside(object.len && object.ptr[0] == '{' ? object : text(""));
    for (;;) {
        string_t key = json_next(&rest);
        *value = json_next(&rest);
        if (key.len == 0 || equal(json_inside(key), text(name))) return key;
    }
}

static inline string_t json_get(string_t object, const char *name) {
    string_t value;
    json_member(object, name, &value);
    return value;
}

// Returns the first object of an array in which a member is this string.
static inline string_t json_find(string_t array, const char *name, const char *wanted) {
    string_t rest = json_inside(array);
    for (;;) {
        string_t item = json_next(&rest);
        if (item.len == 0 || equal(json_inside(json_get(item, name)), text(wanted))) return item;
    }
}

// Takes a decimal number and the character after it. Returns false if there is none.
static inline bool take_number(string_t *rest, uint32_t *number) {
    size_t end = 0;
    for (*number = 0; end < rest->len && rest->ptr[end] >= '0' && rest->ptr[end] <= '9'; end++)
        *number = *number * 10 + (uint32_t)(rest->ptr[end] - '0');
    *rest = after(*rest, end < rest->len ? end + 1 : end);
    return end > 0;
}

// Takes an IPv4 address and the character after it. Returns false if there is none.
static inline bool take_ipv4(string_t *rest, uint32_t *address) {
    if (rest->len == 0 || memchr(rest->ptr, ':', rest->len)) return false;
    *address = 0;
    for (uint32_t i = 0, part; i < 4; i++) {
        if (!take_number(rest, &part)) return false;
        *address = *address << 8 | part;
    }
    return true;
}
