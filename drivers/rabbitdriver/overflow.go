package rabbitdriver

import (
	"errors"
	"fmt"
	"os"
)

// overflow keeps payloads in a temporary file. RabbitMQ limits a consumer only by a number of messages. So if large messages follow
// small ones, it sends hundreds of them at once, and returning them would count as a stall of each. The intake's lock guards it.
type overflow struct {
	dir   string
	file  *os.File // nil while there is no payload
	named bool     // the system could not remove the file while it was open
	end   int64
	count int
}

// extent is the place of a payload in the file. Its size is 0 for a payload that is in memory.
type extent struct {
	offset int64
	size   int
}

func (o *overflow) put(payload []byte) (extent, error) {
	if o.file == nil {
		f, err := os.CreateTemp(o.dir, ".guesthand-overflow-")
		if err != nil {
			return extent{}, err
		}
		o.file = f
		o.named = os.Remove(f.Name()) != nil
	}
	if _, err := o.file.WriteAt(payload, o.end); err != nil {
		return extent{}, errors.Join(err, o.closeIfEmpty())
	}
	at := extent{o.end, len(payload)}
	o.end += int64(at.size)
	o.count++
	return at, nil
}

// take returns a payload, which it then forgets.
func (o *overflow) take(at extent) ([]byte, error) {
	payload := make([]byte, at.size)
	if _, err := o.file.ReadAt(payload, at.offset); err != nil { // also if the file is closed
		return nil, fmt.Errorf("read a payload back from the disk: %w", err)
	}
	o.count--
	return payload, o.closeIfEmpty()
}

func (o *overflow) closeIfEmpty() error {
	if o.count > 0 {
		return nil
	}
	return o.close()
}

// close forgets all payloads.
func (o *overflow) close() error {
	if o.file == nil {
		return nil
	}
	err := o.file.Close()
	if o.named {
		err = errors.Join(err, os.Remove(o.file.Name()))
	}
	*o = overflow{dir: o.dir}
	return err
}
