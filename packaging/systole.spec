# For pack.sh, which defines `bundle` and `number`. The program is built already, perhaps for another processor.
%global __os_install_post %{nil}
%global _build_id_links none
%global _binary_payload w6.xzdio
%global _binary_filedigest_algorithm 8
%global _buildhost localhost

Name: systole
Version: %{number}
Release: 1
Summary: IP address and service failover for a pair of servers
License: Apache-2.0 OR MIT
AutoReqProv: no
Requires(post): /usr/sbin/groupadd, coreutils, findutils, grep
Conflicts: heartbeat

%description
Systole keeps services running on a pair of Linux servers: when one of them
fails, the other takes over its addresses and services. It is the successor
of Linux-HA Heartbeat, reads the same files (ha.cf, haresources, authkeys)
and speaks the same protocol.

%install
mkdir -p %{buildroot}
cp -a %{bundle}/usr %{bundle}/etc %{buildroot}

%post
# The argument is the number of versions that are installed after this step.
if [ "$1" -eq 1 ]; then set -- configure; else set -- configure upgrade; fi
%include %{bundle}/hooks/postinst

%preun
if [ "$1" -eq 0 ]; then set -- remove; else set -- upgrade; fi
%include %{bundle}/hooks/prerm

%postun
if [ "$1" -eq 0 ]; then set -- remove; else set -- upgrade; fi
%include %{bundle}/hooks/postrm

%files
%defattr(-,root,root)
%config(noreplace) /etc/*/*/systole*
/usr/bin/*
/usr/sbin/*
/usr/lib/*/*/*systole*
/usr/lib/systole
/usr/lib/heartbeat
/usr/libexec/heartbeat
/usr/share/heartbeat
/usr/share/bash-completion/*/*
/usr/share/fish/*/*
/usr/share/zsh/*/*
%doc /usr/share/doc/systole
%doc /usr/share/man/*/*
