package scaffold

import "errors"

func copyRust(string) (copied, error) { return copied{}, errors.ErrUnsupported }

func (p *Project) addRustSDK() error { return nil }
