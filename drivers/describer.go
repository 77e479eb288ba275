package drivers

import "context"

// Describer is implemented by queues to which the clients can send without a host.
type Describer interface {
	// Describe stores QueueOptions.Name and the priorities of the queue's jobs where those clients find them. priorities maps
	// a job to the name of a Level, and "" stands for all other jobs. The last call of any host stands. After an error the
	// queue still works, and the error says what those clients miss.
	Describe(ctx context.Context, priorities map[string]string) error
}
