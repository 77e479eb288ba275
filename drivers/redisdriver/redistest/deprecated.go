package redistest

// Binary is the environment variable with the path of redis-server.
//
// Deprecated: Start finds the server itself.
const Binary = binaryVariable
