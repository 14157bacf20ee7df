package sharing

// measureReadback has one mount write files of 64 KiB, and read each one back.
func measureReadback(r *run) {
	o := r.measurePhase(phase{counted: []task{{0, func(w *worker) {
		for i := 0; w.isRunning(); i++ {
			name := nameItem(w.mount, i)
			content := makeContent(name, 64<<10)
			w.operate(func() error {
				if err := createFile(w.path(name), content); err != nil {
					return err
				}
				w.made = append(w.made, name)
				return checkFile(w.path(name), content)
			})
		}
	}}}})
	r.verifyFiles(o.rate, "", collectMade(o.counted))
}
