package host

// PayloadLimit returns the largest payload that the handler of a queue's job takes. It is known only if this host has
// loaded that handler.
func (h *Host) PayloadLimit(queue, job string) (bytes int, known bool) {
	q, ok := h.Config().Queues[queue]
	if !ok {
		return 0, false
	}
	plugin, _ := h.plugins.Acquire(q.Route(job))
	if plugin == nil {
		return 0, false
	}
	defer plugin.Release()
	return plugin.Handler().Payload, true
}
