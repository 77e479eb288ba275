package natsdriver

// MinimumServer is the oldest server that the driver supports.
//
// Deprecated: The driver checks the server's version itself.
const MinimumServer = minimumServer

// Keys of QueueOptions.Names.
//
// Deprecated: Kind.Names lists the keys.
const (
	NameStream     = nameStream
	NameSubject    = nameSubject
	NameConsumer   = nameConsumer
	NameDeadStream = nameDeadStream
)
