package redisdriver

// MinimumServer is the oldest server that the driver supports.
//
// Deprecated: The driver checks the server's version itself.
const MinimumServer = minimumServer

// DefaultURL is the address of a server on this machine.
//
// Deprecated: Leave Options.URL empty to get the default.
const DefaultURL = "redis://127.0.0.1:6379/0"

// NamePrefix is the key of QueueOptions.Names for the beginning of a queue's keys.
//
// Deprecated: Kind.Names lists the keys.
const NamePrefix = "prefix"

// ReplyPrefix is the beginning of the keys that the driver writes replies to.
//
// Deprecated: docs/brokers/redis.md describes the keys.
const ReplyPrefix = replyPrefix
