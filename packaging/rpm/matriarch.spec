Name: matriarch
Version: %{matriarch_version}
Release: 1
Summary: High availability for PostgreSQL, without a cluster store
License: LicenseRef-All-rights-reserved
# Not Recommends: dnf would remove those with this package, from under a released Postgres.
Suggests: postgresql-server pgbackrest
%global __os_install_post %{nil}
%global _build_id_links none

%description
Matriarch runs a cluster of PostgreSQL servers. One of them is the primary and
takes writes. When it is lost, the others agree on a new one, and applications
go on through the same port. When it comes back, it joins again as a standby.

%install
cp -a %{matriarch_root}/. %{buildroot}

%post
set -e
#include configure

%preun
set -e
[ "$1" = 0 ] || exit 0
rm -f /etc/systemd/system/multi-user.target.wants/matriarchd.service
#include stop

%postun
[ "$1" != 0 ] || [ ! -d /run/systemd/system ] || systemctl daemon-reload

%files -f %{matriarch_files}
%defattr(-,root,root,-)
