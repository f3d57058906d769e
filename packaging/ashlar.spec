# The RPM of a staged tree. rpm.sh defines the macros.
Name: %{package_name}
Version: %{package_version}
Release: %{package_release}
License: Apache-2.0
Recommends: fuse3

%if "%{name}" == "ashlar"
Summary: Distributed file and object store
Conflicts: ashlar-client
Recommends: krb5-libs
Requires(post): coreutils, /usr/bin/getent, /usr/sbin/useradd
Requires(postun): coreutils

%description
Raft-replicated namenodes keep one namespace over checksummed, replicated
blocks on datanodes. This package has all servers and all client commands.

# The hooks take the arguments of dpkg. RPM passes the number of versions that remain, and knows no removal without a purge.
%post
set -- configure
%include %{hooks}/postinst

%preun
[ "$1" -eq 0 ] && set -- remove || set -- upgrade
%include %{hooks}/prerm

%postun
[ "$1" -eq 0 ] && set -- purge || set -- upgrade
%include %{hooks}/postrm
%else
Summary: Distributed file and object store (client)

%description
The commands that use and administer an Ashlar cluster, its FUSE mount and
its NBD server, without the servers of the cluster.
%endif

%install
cp -a %{stage}/. %{buildroot}

%files
%defattr(-,root,root)
/usr/bin/ashlar
/usr/sbin/mount.ashlar
/usr/share/bash-completion/completions/ashlar
/usr/share/fish/vendor_completions.d/ashlar.fish
/usr/share/zsh/site-functions/_ashlar
/usr/share/man/man1/*
%dir /usr/share/doc/%{name}
/usr/share/doc/%{name}/CHANGELOG.md.gz
/usr/share/doc/%{name}/operations
/usr/share/doc/%{name}/sbom.cdx.json
%license /usr/share/doc/%{name}/LICENSE
%license /usr/share/doc/%{name}/THIRD-PARTY-LICENSES
%if "%{name}" == "ashlar"
/usr/lib/systemd/system/*.service
%endif
