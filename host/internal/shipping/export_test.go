package shipping

import "github.com/guesthand/guesthand/host/config"

// CanarySettings returns the settings with which a job's canary is loaded.
func (s *Shipper) CanarySettings(job string) config.Handler { return s.canaries.Handlers()[job] }
