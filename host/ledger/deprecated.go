package ledger

// DeadLtr is the settlement of a message that became a dead letter.
//
// Deprecated: Use DeadLettered.
const DeadLtr = DeadLettered
