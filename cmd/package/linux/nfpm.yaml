# nfpm configuration for the .deb and .rpm packages. cmd/package sets the variables.
name: weir
arch: ${ARCH}
version: ${VERSION}
version_schema: none
section: httpd
priority: optional
maintainer: weir <weir-lb@users.noreply.github.com>
homepage: https://github.com/weir-lb/weir
license: Apache-2.0
description: |
  clustered load balancer that runs nginx configurations
  weir is a load balancer and reverse proxy for HTTP, TCP and UDP. Its nodes
  form a high-availability cluster that shares sticky sessions, health checks
  and virtual IPs.

# Modes are explicit, because those in the checkout depend on the umask.
contents:
  - {src: "${PROGRAM}", dst: /usr/sbin/weir, expand: true, file_info: {mode: 0755}}
  - {src: /usr/sbin/weir, dst: /usr/bin/weir, type: symlink, packager: deb} # only root has /usr/sbin in its PATH on Debian
  - {src: "${STAGE}/weir.8.gz", dst: /usr/share/man/man8/weir.8.gz, expand: true, file_info: {mode: 0644}}
  - {src: "${STAGE}/weir.conf.5.gz", dst: /usr/share/man/man5/weir.conf.5.gz, expand: true, file_info: {mode: 0644}}
  - {src: "${STAGE}/bash", dst: /usr/share/bash-completion/completions/weir, expand: true, file_info: {mode: 0644}}
  - {src: "${STAGE}/fish", dst: /usr/share/fish/vendor_completions.d/weir.fish, expand: true, file_info: {mode: 0644}}
  - {src: "${STAGE}/zsh", dst: /usr/share/zsh/vendor-completions/_weir, expand: true, file_info: {mode: 0644}, packager: deb}
  - {src: "${STAGE}/zsh", dst: /usr/share/zsh/site-functions/_weir, expand: true, file_info: {mode: 0644}, packager: rpm}
  - {src: "${STAGE}/copyright", dst: /usr/share/doc/weir/copyright, expand: true, file_info: {mode: 0644}}
  - {src: "${STAGE}/changelog.gz", dst: /usr/share/doc/weir/changelog.gz, expand: true, file_info: {mode: 0644}}
  - {src: "${STAGE}/manual/", dst: /usr/share/doc/weir, expand: true, file_info: {mode: 0644}}
  - {src: cmd/package/linux/weir.service, dst: /usr/lib/systemd/system/weir.service, file_info: {mode: 0644}}
  - {src: cmd/package/linux/weir.conf, dst: /etc/weir/weir.conf, type: config|noreplace, file_info: {mode: 0644}}
  - {src: config/includes/mime.types, dst: /etc/weir/mime.types, type: config|noreplace, file_info: {mode: 0644}}
  - {src: config/includes/params/*, dst: /etc/weir/, type: config|noreplace, file_info: {mode: 0644}, packager: rpm}
  - {src: config/includes/params/*, dst: /usr/share/weir/params/, file_info: {mode: 0644}, packager: deb} # see deb/postinst
  - {src: cmd/package/linux/weir.logrotate, dst: /etc/logrotate.d/weir, type: config|noreplace, file_info: {mode: 0644}}
  - {src: cmd/package/linux/index.html, dst: /usr/share/weir/html/index.html, file_info: {mode: 0644}}
  - {dst: /var/log/weir, type: dir, file_info: {mode: 0750, group: adm}}
  - {dst: /var/lib/weir, type: dir, file_info: {mode: 0750, owner: www-data, group: www-data}}

overrides:
  deb:
    scripts:
      postinstall: cmd/package/linux/deb/postinst
      preremove: cmd/package/linux/deb/prerm
      postremove: cmd/package/linux/deb/postrm
  rpm:
    depends: [/usr/sbin/groupadd, /usr/sbin/useradd]
    scripts:
      preinstall: cmd/package/linux/rpm/pre
      postinstall: cmd/package/linux/rpm/post
      preremove: cmd/package/linux/rpm/preun
