package authority

import (
	"context"
	"fmt"
	"strings"

	"github.com/fsnotify/fsnotify"
)

// Watch calls changed once the watch is established and whenever an object may have changed, until
// ctx is canceled.
func (f Files) Watch(ctx context.Context, changed func()) error {
	w, err := fsnotify.NewWatcher()
	if err != nil {
		return fmt.Errorf("watch %s: %w", f.Dir, err)
	}
	defer w.Close()
	if err := w.Add(f.Dir); err != nil {
		return fmt.Errorf("watch %s: %w", f.Dir, err)
	}
	for changed(); ; {
		select {
		case <-ctx.Done():
			return nil
		case <-w.Errors: // events were lost
			changed()
		case e := <-w.Events:
			if strings.HasSuffix(e.Name, ".json") {
				changed()
			}
		}
	}
}
