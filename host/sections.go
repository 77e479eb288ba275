package host

import (
	"maps"
	"sync"

	"github.com/guesthand/guesthand/host/config"
	"github.com/guesthand/guesthand/host/plugindir"
)

// sectionCache keeps the hashes of the handlers' settings, because each report has all of them, and few change.
type sectionCache struct {
	mu       sync.Mutex
	hashes   map[string]string // by section
	outdated map[string]bool   // by job
}

// outdate must follow each change of a job's handler.
func (s *sectionCache) outdate(job string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.outdated == nil {
		s.outdated = map[string]bool{}
		s.hashes = map[string]string{}
	}
	s.outdated[job] = true
}

// all is config.Config.Sections for the handlers that serve.
func (s *sectionCache) all(c *config.Config, plugins *plugindir.Directory) map[string]string {
	s.mu.Lock()
	defer s.mu.Unlock()
	changed := map[string]config.Handler{}
	for job := range s.outdated {
		delete(s.hashes, "handlers."+job)
		if p, _ := plugins.Acquire(job); p != nil {
			changed[job] = *p.Handler()
			p.Release()
		}
	}
	clear(s.outdated)
	all := c.Sections(changed)
	for job := range changed {
		s.hashes["handlers."+job] = all["handlers."+job]
	}
	maps.Copy(all, s.hashes)
	return all
}
