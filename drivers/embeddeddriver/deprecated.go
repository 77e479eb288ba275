package embeddeddriver

// DefaultSync is the default time between two writes of the store to the disk.
//
// Deprecated: Leave the option zero to get the default.
const DefaultSync = defaultSync

// MaxPayload is the server's limit for a message with its headers, in bytes.
//
// Deprecated: Use MaxPayload of the queue's Info.
const MaxPayload = maxPayload
