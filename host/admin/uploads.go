package admin

import (
	"fmt"
	"io"
	"net/http"
	"sync"
	"time"

	"github.com/guesthand/guesthand/host/internal/fleet/api"
)

const (
	maxUploads   = 16               // at once, because each takes room on the disk
	uploadBudget = 15 * time.Minute // for a module to arrive
)

// admitUpload implements api.Request.Upload.
func (s *Server) admitUpload(w http.ResponseWriter, r *http.Request, maximum int64) (body io.Reader, arrived func(), err error) {
	arrived = sync.OnceFunc(func() { s.uploads.Add(-1) })
	if s.uploads.Add(1) > maxUploads {
		arrived()
		return nil, nil, api.WithStatus(http.StatusServiceUnavailable,
			fmt.Errorf("%d modules are already arriving; try again later", maxUploads))
	}
	// This fails only if the connection is closed or has no deadlines.
	_ = http.NewResponseController(w).SetReadDeadline(time.Now().Add(uploadBudget))
	return http.MaxBytesReader(w, uncounted(r.Body), maximum), arrived, nil
}
