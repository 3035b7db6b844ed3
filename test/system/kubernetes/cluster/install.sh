#!/usr/bin/env bash
# Unpacks the Debian packages that conda-forge lacks into a directory. Installing them would start a
# container runtime on this machine.
#
# Usage: install.sh DIRECTORY
set -euo pipefail
partial=$1.partial
rm -rf "$partial"
mkdir -p "$partial/archives/partial" "$partial/lists/partial"
apt=(apt-get -qq -o "Dir::Cache::archives=$partial/archives" -o "Dir::State::lists=$partial/lists" -o APT::Sandbox::User=root)
"${apt[@]}" update
"${apt[@]}" install --download-only --reinstall --yes --no-install-recommends containerd runc nftables iproute2
for package in "$partial"/archives/*.deb; do dpkg --extract "$package" "$partial"; done
rm -r "${partial:?}"/{archives,lists}
mv "$partial" "$1"
