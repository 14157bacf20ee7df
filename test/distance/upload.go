package distance

import (
	"errors"
	"fmt"
	"os"
	"time"
)

// Upload is a copy from the first machine, beside which the second mount lists the target.
type Upload struct {
	Command string // "cp" into the first mount, or "put"
	Files   int
	Size    int // bytes in each file
}

// UploadResult says how an upload and its neighbour have fared.
type UploadResult struct {
	Result
	Waits []time.Duration // of the listings
	Share float64         // of the line's rate, for the bytes of the files alone
}

func (r UploadResult) String() string {
	return fmt.Sprintf("%v; listings take %v", r.Result, r.Waits)
}

// The second mount lists for the first time while the first bytes are on their way.
const firstListing, listingPause = time.Second, 5 * time.Second

// MeasureUpload runs an upload until the servers have its bytes. A site can run only one.
func (s *Site) MeasureUpload(u Upload) (r UploadResult, err error) {
	defer func() { err = errors.Join(err, s.stopMounts()) }()
	if err := s.prepareUpload(u); err != nil {
		return r, err
	}
	counts, began, done := s.first.line.Counts(), time.Now(), make(chan error, 1)
	go func() {
		err := s.runUpload(u)
		r.Result = Result{time.Since(began), s.first.line.Counts().Since(counts)}
		r.Share = float64(8*u.Files*u.Size) / float64(s.config.Shape.Rate) / r.Time.Seconds()
		done <- err
	}()
	for pause := firstListing; ; pause = listingPause {
		select {
		case err := <-done:
			return r, err
		case <-time.After(pause):
		}
		asked := time.Now()
		// ls ends with 1 if a draft gets its name meanwhile
		if err := s.runScript(s.second.dir, `ls -l "$1" || [ $? = 1 ]`, elsewhere); err != nil {
			err = errors.Join(err, <-done)
			return r, err
		}
		r.Waits = append(r.Waits, time.Since(asked).Round(100*time.Millisecond))
	}
}

func (s *Site) prepareUpload(u Upload) error {
	err := os.Mkdir(s.path("upload"), 0o755)
	for i := 0; i < u.Files && err == nil; i++ {
		err = os.WriteFile(s.path(fmt.Sprint("upload/", i)), randomBytes(u.Size), 0o644)
	}
	if err != nil {
		return err
	}
	s.first.line.SetShape(s.config.Shape)
	s.second.line.SetShape(lan)
	if u.Command == "put" {
		return s.startMounts(u.Command, s.second)
	}
	return s.startMounts(u.Command, s.first, s.second)
}

func (s *Site) runUpload(u Upload) error {
	if u.Command == "put" {
		return s.runScript(s.dir, `"$@"`, s.first.namespace.Command(s.config.Program, "put", "--master",
			serverAddress+":9400", "--state-dir", s.path("state"), s.path("upload"), elsewhere).Args...)
	}
	if err := s.runScript(s.first.dir, `cp ~/upload/* "$1"`, elsewhere); err != nil {
		return err
	}
	return s.system.sync(s.first)
}
