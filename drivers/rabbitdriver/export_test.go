package rabbitdriver

import "time"

// TakingEvery returns options with which a host uses the queues of RabbitMQ 4 this often.
func TakingEvery(o Options, every time.Duration) Options {
	o.takeEvery = every
	return o
}
