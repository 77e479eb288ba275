package deploys

import (
	"fmt"
	"strconv"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/saved"
	"github.com/guesthand/guesthand/host/internal/features/deploys/shipping"
	"github.com/guesthand/guesthand/host/internal/fleet/api"
)

// Sidecar is the sidecar of a version.
type Sidecar struct {
	Job     string `json:"job"`
	Version int    `json:"version"`
	Sidecar string `json:"sidecar"` // "" if it has none
}

func showSidecar(r *api.Request, shipper *shipping.Shipper, job string) (any, error) {
	version, err := shipper.Serving(r.Context(), job)
	if err != nil {
		return nil, err
	}
	text, err := shipper.Sidecar(r.Context(), job, strconv.Itoa(version))
	if err == nil {
		text, err = saved.Text(text)
	}
	return Sidecar{job, version, string(text)}, err
}

func showSettings(r *api.Request, shipper *shipping.Shipper, job string) (any, error) {
	return shipper.Settings(r.Context(), job, r.URL.Query().Get("plan"))
}

// SidecarRequest is the body of a change of settings. A field that it leaves out keeps its value.
type SidecarRequest struct {
	Sidecar *string `json:"sidecar,omitempty"`
	Plan    string  `json:"plan,omitempty"`
	Label   string  `json:"label,omitempty"`
}

// changeSidecar is the changer of PUT /v1/handlers/JOB/sidecar.
func changeSidecar(r *api.Request, shipper *shipping.Shipper, job string) (shipping.Change, error) {
	var req SidecarRequest
	if err := readOptionalJSON(r, &req); err != nil {
		return shipping.Change{}, err
	}
	u := shipping.Upload{Job: job, Token: r.Caller.Name, Plan: req.Plan, Label: req.Label}
	if req.Sidecar != nil {
		u.Sidecar = append([]byte{}, *req.Sidecar...)
	} else if req.Plan == "" {
		return shipping.Change{}, fmt.Errorf("the request has neither sidecar nor plan: %w", drivers.ErrInvalid)
	}
	return shipper.Redeploy(r.Context(), u)
}
