package doctor

import "github.com/remora-storage/remora/tiering/bucket"

// BucketProtection returns the finding for the result of bucket.CheckProtection.
func BucketProtection(about string, p bucket.Protection) Finding {
	f := Finding{Level: Warns, About: about, Text: "the bucket is " + string(p.State) + ": " + p.Detail}
	switch p.State {
	case bucket.Protected:
		f.Level = Fine
	case bucket.ProtectionUnknown:
		f.Text = "the protection of " + f.Text
	}
	if p.Fix != "" {
		f.Fix = p.Fix + " (docs/backup/bucket-recovery.md)"
	}
	return f
}
