# The content of the packages. scripts/package puts all generated files into bin/package before it runs nfpm.
name: lcfs
arch: ${ARCH}
platform: linux
epoch: "1" # the packages up to 0.3 had versions such as 0.20261226.…, which sort above 0.4
version: ${VERSION}
version_schema: none
section: admin
maintainer: lcfs maintainers <maintainers@lcfs.invalid>
description: |
  Encrypted distributed filesystem
  Mounts an encrypted, replicated directory. Files are encrypted before they leave
  the machine; the servers keep replicas of ciphertext and need no key.
# Of lcfs and of the modules in the program. scripts/licences checks the list, and the image has it as a label.
license: Apache-2.0 AND BSD-2-Clause AND BSD-3-Clause AND MIT AND MPL-2.0
umask: 0o022
recommends: [fuse3, ca-certificates]
contents:
  - {src: bin/package/lcfs, dst: /usr/bin/lcfs}
  - {src: /usr/bin/lcfs, dst: /usr/sbin/mount.lcfs, type: symlink}
  - {src: /usr/bin/lcfs, dst: /usr/sbin/mount.fuse.lcfs, type: symlink}
  - {src: /usr/bin/lcfs, dst: /usr/sbin/umount.fuse.lcfs, type: symlink}
  - {src: /usr/bin/lcfs, dst: /usr/lib/systemd/system-generators/lcfs-fstab-generator, type: symlink}
  - {src: deploy/*.service, dst: /usr/lib/systemd/system/}
  - {src: deploy/user/lcfs@.service, dst: /usr/lib/systemd/user/lcfs@.service}
  - {src: deploy/*.timer, dst: /usr/lib/systemd/system/}
  - {src: ../lcfs-sleep.service, dst: /usr/lib/systemd/system/sleep.target.wants/lcfs-sleep.service, type: symlink}
  - {src: bin/package/man/, dst: /usr/share/man/man1/}
  - {src: deploy/mount.lcfs.8, dst: /usr/share/man/man8/mount.lcfs.8}
  - {src: bin/package/lcfs.bash, dst: /usr/share/bash-completion/completions/lcfs}
  - {src: bin/package/lcfs.fish, dst: /usr/share/fish/vendor_completions.d/lcfs.fish}
  - {src: bin/package/lcfs.zsh, dst: /usr/share/zsh/vendor-completions/_lcfs, packager: deb}
  - {src: bin/package/lcfs.zsh, dst: /usr/share/zsh/site-functions/_lcfs, packager: rpm}
  - {src: bin/package/copyright, dst: /usr/share/doc/lcfs/copyright}
  - {src: README.md, dst: /usr/share/doc/lcfs/README.md}
  - {src: CHANGELOG.md, dst: /usr/share/doc/lcfs/CHANGELOG.md}
  - {src: CONTRIBUTING.md, dst: /usr/share/doc/lcfs/CONTRIBUTING.md}
  - {src: bin/package/docs, dst: /usr/share/doc/lcfs/docs, type: tree}
  - {src: deploy/monitoring/grafana.json, dst: /usr/share/doc/lcfs/monitoring/grafana.json}
  - {src: deploy/monitoring/lcfs.rules.yml, dst: /usr/share/doc/lcfs/monitoring/lcfs.rules.yml}
  - {src: deploy/monitoring/prometheus.yml, dst: /usr/share/doc/lcfs/monitoring/prometheus.yml}
  - {src: deploy/compose.yaml, dst: /usr/share/doc/lcfs/compose.yaml}
  - {src: bin/package/kubernetes/, dst: /usr/share/doc/lcfs/kubernetes/}
  - {src: bin/package/helm, dst: /usr/share/doc/lcfs/helm, type: tree}
  - {src: deploy/lcfs.toml, dst: /etc/lcfs/lcfs.toml, type: config|noreplace}
  - {src: deploy/needrestart.conf, dst: /etc/needrestart/conf.d/lcfs.conf, type: config|noreplace, packager: deb}
  - {dst: /var/lib/lcfs, type: dir}
overrides: # deploy/installed calls useradd
  deb: {depends: [passwd]}
  rpm: {depends: [/usr/sbin/useradd]}
deb:
  triggers: {interest_noawait: [/etc/updatedb.conf]} # for a locate that is installed later
rpm:
  buildhost: lcfs # not the real host, so that the same commit gives the same bytes
scripts:
  postinstall: deploy/installed
  preremove: deploy/remove
  postremove: deploy/removed
