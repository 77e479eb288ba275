//go:build !linux

package images

import "errors"

// diskSpace is not needed here, because the engine stores images only on Linux.
func diskSpace(string) (free, total int64, err error) { return 0, 0, errors.ErrUnsupported }
