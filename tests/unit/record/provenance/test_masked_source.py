"""Copies of source code lose their credentials, and nothing else. All keys here are made up."""

import ast

import pytest

from testbed.paths import ALGORITHMS
from testbed.record.provenance.masked_source import list_source_credentials, mask_literals, read_masked_source

KEY = "madeup0Key0123"


@pytest.mark.parametrize(
    "source",
    [
        'WANDB_API_KEY = "{}"',
        "api_key: str | None = '{}'",
        'self.token = b"{}"',
        'wandb.login(key="{}")',
        'login("{}")',
        'SETTINGS = {{"password": "{}", "user": "me"}}',
        'os.environ["HF_TOKEN"] = "{}"',
        'os.environ.get("HF_TOKEN", "{}")',
        'os.getenv("HF_TOKEN") or "{}"',
        'parser.add_argument("--token", type=str, default="{}")',
        'run(["job", "--api-key", "{}"])',
        'os.system("job --token {} --fast")',
        'def f(secret="""{}"""): pass',
        'SECRET = (\n    "{}"\n    "more"\n)',
        'DATABASE = "postgresql://user:{}@database.invalid/study"',
        'get("https://{}@git.invalid/x")',
        'get("https://api.invalid/x?page=1&access_token={}")',
        'get(url, headers={{"Authorization": "Bearer {}"}})',
        'get(url, auth=("me", "{}"))',
        'connect("hf_{0}{0}{0}")',
        '# API_KEY = "{}"',
        'connect("host=db dbname=trial user=ana password={}")',
        """connect("host = db password = '{} x' port=1")""",
        'connect(f"host={{host}} password={}")',
        'connect("host=db\\npassword={}\\n")',
        'connect("""\nhost=db\npassword={}\n""")',
        'connect(\n    "SERVER=db;"\n    "PWD={};"\n)',
        'connect("DRIVER={{SQL Server}};SERVER=db;UID=ana;PWD={}")',
        'connect("Server=db;Pwd={{a;{}}};Encrypt=yes")',
        'connect("Data Source=db;User Id=ana;Password=my ({});")',
        """connect("Server=db;Password=it's{}")""",
        'connect("AccountName=a;AccountKey={}==;EndpointSuffix=x")',
        'connect("cache:6379,password={},ssl=True")',
        'connect("jdbc:sqlserver://db;user=ana;password={}")',
        'connect("jdbc:mysql://db/x?user=ana&pwd={}")',
        'connect("jdbc:oracle:thin:ana/{}@db:1521/x")',
        'connect("ana:{}@tcp(db:3306)/x")',
        'connect(uid="ana", pwd="{}")',
        'os.system("PGPASSWORD={} psql")',
        'os.system("curl -s -u ana:{} https://example.invalid")',
        "# psql host=db password={}",
        'get("https://example.invalid/data.csv?sv=2024-01-01&sig={}")',
        'get("https://example.invalid/x?X-Amz-Date=1&X-Amz-Signature={}")',
        'AUTH = ("ana", "{}")',
        'BASIC_AUTH: tuple[str, str] = (USER, "{}")',
        'OPTIONS = {{"auth": ["ana", "{}"]}}',
        'CREDENTIALS = (\n    "ana",\n    "{}",\n)',
        'HTTPBasicAuth(os.environ["USER"], "{}")',
        'connect("Server=db;Password=\\"a {}\\"")',
        'ftp.login("ana", "{}")',
    ],
)
def test_credential_is_masked_and_the_code_stays_valid(source):
    text = source.format(KEY)
    masked = mask_literals(text)
    assert KEY not in masked
    assert "<hidden>" in masked
    assert masked.count("\n") == text.count("\n")
    ast.parse(masked)


@pytest.mark.parametrize(
    "source",
    [
        "max_tokens = 512",
        'tokenizer = "gpt2"',
        'pad_token = "<pad>"; token = "[CLS]"; unknown_token = "<|endoftext|>"',
        'best = pick(rows, key="val_loss")',
        'KEY = "accuracy"',
        'token = os.environ["HF_TOKEN"]',
        'TOKEN_VARIABLE = "HF_TOKEN"',
        'COLUMNS = ["password", "last_login_1"]',
        'url = f"postgresql://{user}:{password}@host/db"',
        'password = f"{prefix}"',
        'api_key = ""',
        'key_file = "secrets/id_25519"',
        '"""Pass --token to log in, or see https://example.invalid/@me."""',
        'parser.add_argument("--token", "-t", help="an access token")',
        "connect(host=host, password=password)",
        'f"host={host} password={db1.pw2}"; f"SERVER=db;PWD={entered}"; "SERVER=db;PWD={password}".format(**login)',
        'print(f"secret={s1} token={ids[0]}", "secret={:.3f}".format(secret))',
        'print("secret=", secret, "token=", token)',
        "# secret=sum of the shares",
        'f"host={host} password={password} user={config["user"]}"',
        'f"SERVER={server};PWD={{{password}}}"',
        '"host=%s password=%s" % login',
        '"SERVER=db;PWD=" + password + ";UID=ana"',
        """ "host=db password='" + password + "'" """.strip(),
        '"UPDATE users SET password = :password WHERE user = :user"',
        'os.system("PWD=/home/ana PGPASSWORD=$SECRET job max_token=512 pad_token=eos")',
        '"""Call connect(user=name, password=getpass()), or set\ntoken = tokens[0]\n"""',
        'vectorize(f, signature="(n),(m)->(k)")',
        'get("https://example.invalid/x?sig=short&key=name")',
        'AUTHORS = ("Ana", "Bo2"); AUTH = (user, password); auth = ("basic", "digest", "ntlm")',
    ],
)
def test_ordinary_code_is_unchanged(source):
    assert mask_literals(source) == source


def test_rest_of_a_connection_string_stays_readable(tmp_path):
    template = 'A = "host=db password={0} port=1"\nB = "UID=ana;PWD={0};APP=x"\nAUTH = ("ana", "{0}")\n'
    (tmp_path / "data.py").write_text(template.format(KEY))
    assert read_masked_source(tmp_path / "data.py").decode() == template.format("<hidden>")


@pytest.mark.parametrize(
    "password",
    ["$ecret12", "$ecret", "$uperSecret", "$ECRET", "$UMMER1", "$ECRET12", "$123456", "$secret12", "$MONKEY1"],
)
@pytest.mark.parametrize(
    ("source", "has_commands"),
    [
        ('connect("Server=db;Password={};")', False),
        ('connect("host=db password={} port=1")', False),
        ('connect("postgresql://ana:{}@db/study")', False),
        ('get("https://example.invalid/x?password={}")', False),
        ('connect(password="{}")', False),
        ('AUTH = ("ana", "{}")', False),
        ("job --password '{}'", True),
        ("curl -u 'ana:{}' https://example.invalid", True),
    ],
)
def test_password_may_start_with_a_dollar_sign(source, has_commands, password):
    assert mask_literals(source.format(password), has_commands=has_commands) == source.format("<hidden>")


@pytest.mark.parametrize("password", ["$o secret", "pa$$ word"])
def test_password_may_have_a_dollar_sign_and_a_space(password):
    assert mask_literals(f'"Server=db;Password={password};APP=x"') == '"Server=db;Password=<hidden>;APP=x"'


@pytest.mark.parametrize(
    "variable", ["$DB_PASSWORD", "$S3_KEY", "$PW2", "${PW}", "${entered}", "$1", "$pw", "$password", "$db_pass"]
)
@pytest.mark.parametrize("has_commands", [False, True])
def test_reference_to_a_variable_stays_readable(variable, has_commands):
    source = (
        f'run("Server=db;Password={variable};", "curl -u ana:{variable} ftp://ana:{variable}@db", key="{variable}")'
    )
    assert mask_literals(source, has_commands=has_commands) == source


@pytest.mark.parametrize("start", ["entered=$1", "read -rs entered", "for entered in $ALL; do"])
def test_variable_that_a_script_sets_stays_readable(start):
    script = f'{start}\nPASSWORD="$entered"\npsql host=db password=$entered\ncurl -u ana:$entered ftp://a:$entered@db\n'
    assert mask_literals(script, has_commands=True) == script


@pytest.mark.parametrize(
    "line",
    [
        "x=$(curl -u me:$DB_PASS)",
        "curl -u me:$DB_PASS; echo",
        'sort(key="$schema")',
        'TOKEN="$mytoken"',
        'export API_KEY="$S3KEY"',
        "psql host=db password=$PGPASSWORD",
        "job --password $DBPASS --token $SECRET2",
        'PWD="$HOME"',
        'p) PASSWORD=$OPTARG;; t) TOKEN="$OPTARG";;',
        "read -rs; PASSWORD=$REPLY",
        'read -s -p "Your secret? " ENTERED; PASSWORD=$ENTERED',
        'sort --key "$COLUMN"',
    ],
)
def test_ordinary_dollar_signs_stay(line):
    assert mask_literals(line, has_commands=True) == line


def test_braces_of_odbc_are_no_template():
    assert mask_literals('connect("SERVER=db;PWD={madeupword};APP=x")') == 'connect("SERVER=db;PWD=<hidden>;APP=x")'


def test_password_is_masked_wherever_the_code_prints_it(tmp_path):
    (tmp_path / "data.py").write_text(f'print(f"host={{host}} password={KEY}")')
    assert KEY in list_source_credentials(tmp_path / "data.py")


def test_built_in_algorithms_are_unchanged():
    for file in ALGORITHMS.glob("*.py"):
        assert read_masked_source(file) == file.read_bytes(), file


def test_shell_script_keeps_the_commands_around_a_connection_string():
    script = "PGPASSWORD=$SECRET psql; TOKEN=$(cat file); PASSWORD=${{2}}\npsql host=db password={} -l\n"
    assert mask_literals(script.format(KEY), has_commands=True) == script.format("<hidden>")


def test_shell_script_needs_no_quotes_and_keeps_its_encoding(tmp_path):
    script = tmp_path / "job.sh"
    script.write_bytes(f"# \xe9\nexport HF_TOKEN={KEY}\njob --password={KEY} --token $HF_TOKEN\n".encode("latin-1"))
    expected = "# \xe9\nexport HF_TOKEN=<hidden>\njob --password=<hidden> --token $HF_TOKEN\n"
    assert read_masked_source(script) == expected.encode("latin-1")
