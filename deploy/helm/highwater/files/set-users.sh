# Gives each user the password in the file of that name.
for file in /run/secrets/highwater/users/*; do
  [ -f "$file" ] || continue
  user=${file##*/}
  # Setting a password ends the user's sessions, so leave one that already works.
  if ! HIGHWATER_USER=$user HIGHWATER_PASSWORD=$(cat "$file") highwater topic list > /dev/null 2>&1; then
    highwater user set "$user" < "$file"
  fi
done
