package service

import (
	"context"

	"github.com/guesthand/guesthand/host/internal/features/deploys"
	"github.com/guesthand/guesthand/host/internal/features/deploys/shipping"
	"github.com/guesthand/guesthand/host/internal/features/drafts"
	"github.com/guesthand/guesthand/host/internal/features/keys"
)

// Shipping is a shipping.Shipper that is called through the API. The host fills in the name of the token, so the fields Token are
// ignored. Each method can return deploys.ErrNoShipping.
type Shipping interface {
	Versions(ctx context.Context, job string) (shipping.Versions, error)
	// Download returns deploys.ModulePart or deploys.SidecarPart of a version.
	Download(ctx context.Context, job, version, part string) ([]byte, error)
	Deploy(ctx context.Context, u shipping.Upload) (shipping.Change, error)
	// Try runs an upload once. message is a drafts.Message in JSON.
	Try(ctx context.Context, u shipping.Upload, message []byte) (drafts.Report, error)
	Sidecar(ctx context.Context, job string) (deploys.Sidecar, error)
	Settings(ctx context.Context, job, plan string) (shipping.Settings, error)
	ChangeSidecar(ctx context.Context, job string, req deploys.SidecarRequest) (shipping.Change, error)
	Rollback(ctx context.Context, job string, version shipping.Name) (shipping.Change, error)
	Decide(ctx context.Context, job, id string, accept bool) (shipping.Change, error)
	ChangeSecrets(ctx context.Context, job string, c shipping.SecretChange) (shipping.Change, error)
	Rekey(ctx context.Context, req keys.Request) (keys.Result, error)
	Remove(ctx context.Context, job string, how shipping.Removal) (shipping.Change, error)
}
