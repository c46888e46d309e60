# Makes the given packages the only source of the Debian in a directory.
# shellcheck shell=sh
root=$1
shift

mkdir "$root/srv/packages"
cd "$root/srv/packages" || exit
for package; do
    file=$(dpkg-deb --field "$package" Package).deb
    mv "$package" "$file"
    dpkg-deb --field "$file"
    echo "Filename: ./$file"
    echo "Size: $(stat --format %s "$file")"
    echo "SHA256: $(sha256sum "$file" | cut -d ' ' -f 1)"
    echo
done >Packages
echo 'deb [trusted=yes] copy:/srv/packages ./' >"$root/etc/apt/sources.list"
# Some providers' images have this setting.
echo 'APT::Install-Recommends "false";' >"$root/etc/apt/apt.conf.d/no-recommends"
